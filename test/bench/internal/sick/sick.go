// Package sick measures how soon clients recover from a primary whose disk is slow or hung, with witnessd and Patroni.
//
//	go run ./test/bench sick -runs 3
//
// Each run has a new lab, because witnessd leaves a sick primary at most once an hour. A missed time is only printed; a
// finding of the checker, such as a lost commit, is an error.
package sick

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/fleet"
	"github.com/witnessd/witnessd/test/internal/blockdev"
	"github.com/witnessd/witnessd/test/internal/report"
)

type options struct {
	runs           int
	length         time.Duration
	programs, logs string
}

// The subjects: witnessd on each engine, and Patroni.
const postgres, mariadb, underPatroni = "postgres", "mariadb", "patroni"

var subjects = map[string]string{
	postgres: "witnessd, PostgreSQL", mariadb: "witnessd, MariaDB", underPatroni: "Patroni, tuned",
}

var faults = map[string]struct {
	text  string
	speed blockdev.Speed
}{
	"slow": {"10 IOPS", blockdev.Speed{IOPS: 10}},
	"hung": {"hung", blockdev.Speed{Hung: true}},
}

// Run parses the flags of this mode and measures.
func Run(ctx context.Context, args []string) error {
	var o options
	flags := flag.NewFlagSet("bench sick", flag.ExitOnError)
	subjectList := flags.String("subjects", "postgres,mariadb,patroni", "comma list; an engine stands for witnessd on it")
	faultList := flags.String("faults", "slow,hung", "comma list of what happens to the primary's disk")
	flags.IntVar(&o.runs, "runs", 3, "runs of each fault and subject")
	flags.DurationVar(&o.length, "for", time.Minute, "how long each fault lasts")
	flags.StringVar(&o.programs, "programs", "", "directory of the programs to run; empty: those of this module are built")
	flags.StringVar(&o.logs, "logs", "", "directory for the logs of each run; empty: none")
	_ = flags.Parse(args) // exits on error
	subjectNames, errSubjects := parseList(*subjectList, subjects)
	faultNames, errFaults := parseList(*faultList, faults)
	if err := errors.Join(errSubjects, errFaults); err != nil {
		return err
	}
	if o.runs < 1 || o.length < 2*steadyPeriod {
		return fmt.Errorf("-runs must be positive, and -for at least %v", 2*steadyPeriod)
	}
	defer fleet.EnableCache()()
	return compareSubjects(ctx, o, subjectNames, faultNames)
}

func parseList[V any](list string, known map[string]V) ([]string, error) {
	names := strings.Split(list, ",")
	for _, name := range names {
		if _, ok := known[name]; !ok {
			return nil, fmt.Errorf("%q is none of %v", name, slices.Sorted(maps.Keys(known)))
		}
	}
	return names, nil
}

func compareSubjects(ctx context.Context, o options, subjectNames, faultNames []string) error {
	var table strings.Builder
	fmt.Fprintf(&table, "Runs of each row: %d. The fault lasts %.0f s. Figures are medians.\n\n%s", o.runs,
		o.length.Seconds(), report.FormatHeader("primary's disk", "subject", "half the throughput is back after",
			"slowest run", "commits a second before", "at the end", "lost commits in all runs"))
	var findings []error
	for _, fault := range faultNames {
		for _, subject := range subjectNames {
			var samples []sample
			for run := range o.runs {
				label := fmt.Sprintf("%s-%s-%d", subject, fault, run+1)
				one, err := measure(ctx, o, label, subject, faults[fault].speed)
				if err != nil {
					return errors.Join(append(findings, fmt.Errorf("%s: %w", label, err))...)
				}
				fmt.Printf("%s: back after: %s; %.0f, then %.0f commits a second; %d lost\n", label,
					formatRecovery(one.recovery), one.before, one.after, one.checked.Lost)
				if err := one.checked.Err(); err != nil {
					findings = append(findings, fmt.Errorf("%s: %w", label, err))
				}
				samples = append(samples, one)
			}
			table.WriteString(formatRow(faults[fault].text, subjects[subject], samples))
		}
	}
	fmt.Print(&table)
	return errors.Join(append(findings, report.SaveTable(table.String()))...)
}

func formatRow(fault, subject string, samples []sample) string {
	var recoveries []time.Duration
	var before, after []float64
	lost, middle := 0, len(samples)/2
	for _, s := range samples {
		recoveries, before, after = append(recoveries, s.recovery), append(before, s.before), append(after, s.after)
		lost += s.checked.Lost
	}
	slices.Sort(recoveries)
	slices.Sort(before)
	slices.Sort(after)
	return report.FormatRow(fault, subject, formatRecovery(recoveries[middle]), formatRecovery(slices.Max(recoveries)),
		fmt.Sprintf("%.0f", before[middle]), fmt.Sprintf("%.0f", after[middle]), fmt.Sprint(lost))
}

func formatRecovery(d time.Duration) string {
	if d == never {
		return "not during the fault"
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}
