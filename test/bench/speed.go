package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"
)

// This file compares write downtime and throughput with those of another release or of a large database.
//
//	go run ./test/bench speed -against DIR -load 8
//	go run ./test/bench speed -against DIR -load 8 -throughput 60
//	go run ./test/bench speed -gb 10 -load 8 -faults crash,switchover,host
//
// Each subject has its own witness and pair. They take turns, so that both meet the same machine. A missed figure is
// only printed; a lost row, a split brain or the wrong primary is an error.

type options struct {
	faults            []fault
	runs, load, gb    int
	rounds            int // of throughput; 0: measure the faults
	programs, against string
	profile, logs     string
	engine            string
}

// runSpeed parses the flags of this mode and measures.
func runSpeed(ctx context.Context, args []string) error {
	var o options
	flags := flag.NewFlagSet("bench speed", flag.ExitOnError)
	names := flags.String("faults", "crash,switchover", "comma list of "+faultNames())
	flags.IntVar(&o.runs, "runs", 9, "runs of each fault")
	flags.IntVar(&o.load, "load", 0, "sessions of pgbench's workload at full speed")
	flags.IntVar(&o.rounds, "throughput", 0, "measure throughput in this many rounds, instead of the faults")
	flags.IntVar(&o.gb, "gb", 0, "size of a large database to compare with")
	flags.StringVar(&o.engine, "engine", "postgres", "postgres, or mariadb without -gb, -throughput and target-stop")
	flags.StringVar(&o.against, "against", "", "directory of another release's programs to compare with")
	flags.StringVar(&o.programs, "programs", "", "directory of the programs to run; empty: those of this module are built")
	flags.StringVar(&o.profile, "profile", "default", "timing profile; the other release keeps its default")
	flags.StringVar(&o.logs, "logs", "", "directory for debug logs, which time every step; empty: none")
	_ = flags.Parse(args) // exits on error
	if o.runs < 1 || o.rounds < 0 || o.rounds == 1 {
		return errors.New("-runs must be positive, and -throughput at least 2")
	}
	if (o.gb > 0 || o.rounds > 0) && o.load < 1 {
		return errors.New("-gb and -throughput need -load")
	}
	for name := range strings.SplitSeq(*names, ",") {
		i := slices.IndexFunc(allFaults(), func(f fault) bool { return f.name == name })
		if i < 0 {
			return fmt.Errorf("unknown fault %q: use %s", name, faultNames())
		}
		o.faults = append(o.faults, allFaults()[i])
	}
	return compareSubjects(ctx, o)
}

func compareSubjects(ctx context.Context, o options) error {
	subjects := []*subject{{name: "current", programs: o.programs, profile: o.profile}}
	if o.against != "" {
		subjects = slices.Insert(subjects, 0, &subject{name: "other", programs: o.against, profile: "default"})
	}
	if o.gb > 0 {
		subjects = append(subjects, &subject{name: "large", programs: o.programs, profile: o.profile, gb: o.gb})
	}
	defer func() {
		for _, s := range subjects {
			s.close(o.logs)
		}
	}()
	for _, s := range subjects {
		s.engine = o.engine
		if err := s.start(ctx, o); err != nil {
			return fmt.Errorf("start subject %s: %w", s.name, err)
		}
	}
	if o.rounds > 0 {
		return compareThroughput(ctx, subjects, o)
	}
	table := []string{"| fault | subject | write downtime | ratio | longest | armed after | prediction off by at most |"}
	for _, f := range o.faults {
		samples := make([][]sample, len(subjects))
		for range o.runs {
			for i, s := range subjects {
				one, err := s.measureFault(ctx, f, o.load)
				if err != nil {
					return fmt.Errorf("%s of subject %s: %w", f.name, s.name, err)
				}
				fmt.Printf("%-12s %-8s %v\n", f.name, s.name, one)
				samples[i] = append(samples[i], one)
			}
		}
		for i, s := range subjects {
			table = append(table, formatRow(f, s.name, samples[i], samples[0]))
		}
	}
	fmt.Println(strings.Join(table, "\n"))
	return nil
}

// formatRow summarizes one subject's samples. The ratio is that of its median to the first subject's.
func formatRow(f fault, name string, samples, first []sample) string {
	middle, last := len(samples)/2, len(samples)-1
	downtime := func(s sample) time.Duration { return s.downtime }
	own, armed, off := sortSeconds(samples, downtime), "", ""
	if f.planned {
		armed = fmt.Sprintf("%.2f s", sortSeconds(samples, func(s sample) time.Duration { return s.armed })[middle])
	}
	if f.predicted {
		errs := sortSeconds(samples, func(s sample) time.Duration { return (s.predicted - s.downtime).Abs() })
		off = fmt.Sprintf("%.2f s", errs[last])
	}
	return fmt.Sprintf("| %s | %s | %.3f s | %.2f | %.3f s | %s | %s |", f.name, name, own[middle],
		own[middle]/sortSeconds(first, downtime)[middle], own[last], armed, off)
}

func sortSeconds(samples []sample, of func(sample) time.Duration) []float64 {
	var list []float64
	for _, s := range samples {
		list = append(list, of(s).Seconds())
	}
	slices.Sort(list)
	return list
}
