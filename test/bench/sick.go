package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/blockdev"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/report"
)

// This file measures how soon clients recover from a primary whose disk is slow or hung, with witnessd and Patroni.
// It also measures the opposite, a primary that is merely busy and should stay.
//
//	go run ./test/bench sick -runs 3
//	go run ./test/bench busy -runs 3
//
// Each run has a new lab, because witnessd leaves a sick primary at most once an hour. A missed time is only printed; a
// finding of the checker, such as a lost commit, is an error.

type sickOptions struct {
	runs           int
	length         time.Duration
	programs, logs string
}

// The subjects: witnessd on each engine, and Patroni.
const postgres, mariadb, underPatroni = "postgres", "mariadb", "patroni"

var subjects = map[string]string{
	postgres: "witnessd, PostgreSQL", mariadb: "witnessd, MariaDB", underPatroni: "Patroni, tuned",
}

// layout has a table's columns. The first two name the fault and the subject, and format returns the others.
type layout struct {
	header []string
	format func([]sickSample) []string
}

func newFlags(name string) (*sickOptions, *flag.FlagSet) {
	o, flags := &sickOptions{}, flag.NewFlagSet(name, flag.ExitOnError)
	flags.IntVar(&o.runs, "runs", 3, "runs of each fault and subject")
	flags.DurationVar(&o.length, "for", time.Minute, "how long each fault lasts")
	flags.StringVar(&o.programs, "programs", "", "directory of the programs to run; empty: those of this module are built")
	flags.StringVar(&o.logs, "logs", "", "directory for the logs of each run; empty: none")
	return o, flags
}

// runSick parses the flags of this mode and measures.
func runSick(ctx context.Context, args []string) error {
	o, flags := newFlags("bench sick")
	subjectList := flags.String("subjects", "postgres,mariadb,patroni", "comma list; an engine stands for witnessd on it")
	faultList := flags.String("faults", "slow,hung", "comma list of what happens to the primary's disk")
	_ = flags.Parse(args) // exits on error
	known := map[string]sickFault{
		"slow": slowDisk("10 IOPS", blockdev.Speed{IOPS: 10}), "hung": slowDisk("hung", blockdev.Speed{Hung: true}),
	}
	subjectNames, errSubjects := parseList(*subjectList, subjects)
	faultNames, errFaults := parseList(*faultList, known)
	if err := errors.Join(errSubjects, errFaults); err != nil {
		return err
	}
	var faults []sickFault
	for _, name := range faultNames {
		faults = append(faults, known[name])
	}
	return sickCompareSubjects(ctx, *o, subjectNames, faults, layout{
		header: []string{"primary's disk", "subject", "half the throughput is back after", "slowest run"},
		format: func(samples []sickSample) []string {
			recovery := func(s sickSample) time.Duration { return s.recovery }
			slowest := slices.MaxFunc(samples, func(a, b sickSample) int { return cmp.Compare(a.recovery, b.recovery) })
			return []string{formatRecovery(median(samples, recovery)), formatRecovery(slowest.recovery)}
		},
	})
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

func sickCompareSubjects(
	ctx context.Context, o sickOptions, subjectNames []string, faults []sickFault, l layout,
) error {
	if o.runs < 1 || o.length < 2*steadyPeriod {
		return fmt.Errorf("-runs must be positive, and -for at least %v", 2*steadyPeriod)
	}
	defer lab.EnableCache()()
	var table strings.Builder
	header := slices.Concat(l.header, []string{"commits a second before", "at the end", "lost commits in all runs"})
	fmt.Fprintf(&table, "Runs of each row: %d. The fault lasts %.0f s. Figures are medians.\n\n%s", o.runs,
		o.length.Seconds(), report.FormatHeader(header...))
	var findings []error
	for _, f := range faults {
		for _, subject := range subjectNames {
			var samples []sickSample
			for run := range o.runs {
				label := fmt.Sprintf("%s-%s-%d", subject, strings.ReplaceAll(f.text, " ", "-"), run+1)
				one, err := sickMeasure(ctx, o, label, subject, f)
				if err != nil {
					return errors.Join(append(findings, fmt.Errorf("%s: %w", label, err))...)
				}
				fmt.Print(l.formatRow(label, subject, []sickSample{one}))
				if err := one.checked.Err(); err != nil {
					findings = append(findings, fmt.Errorf("%s: %w", label, err))
				}
				samples = append(samples, one)
			}
			table.WriteString(l.formatRow(f.text, subjects[subject], samples))
		}
	}
	fmt.Print(&table)
	return errors.Join(append(findings, report.SaveTable(table.String()))...)
}

func (l layout) formatRow(fault, subject string, samples []sickSample) string {
	lost := 0
	for _, s := range samples {
		lost += s.checked.Lost
	}
	return report.FormatRow(slices.Concat([]string{fault, subject}, l.format(samples), []string{
		fmt.Sprintf("%.0f", median(samples, func(s sickSample) float64 { return s.before })),
		fmt.Sprintf("%.0f", median(samples, func(s sickSample) float64 { return s.after })), fmt.Sprint(lost),
	})...)
}

func median[V cmp.Ordered](samples []sickSample, field func(sickSample) V) V {
	var values []V
	for _, s := range samples {
		values = append(values, field(s))
	}
	slices.Sort(values)
	return values[len(values)/2]
}

func formatRecovery(d time.Duration) string {
	if d == never {
		return "not during the fault"
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}
