//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/report"
)

// What -sample tries: values in one batch, and trials of directories and of steps.
const (
	sampleValues = 12
	sampleTrials = 2
)

// sweep schedules the trials and collects their results.
type sweep struct {
	options
	catalog catalog
	store   *report.Store
	began   time.Time
	lone    *loneServers
	pairs   *pairs
	// Pairs mostly wait, while a lone server that starts keeps a CPU busy, so each kind has its own limit.
	pairSlots, loneSlots *slots

	mu      sync.Mutex
	results []result
	err     error
}

// runSweep is the program inside the sandbox.
func runSweep(ctx context.Context, o options, programs string) (verdict report.Verdict, err error) {
	if err := prepareSandbox(); err != nil {
		return report.Failed, err
	}
	go limitMemory(ctx, logf)
	s := &sweep{
		options: o, began: time.Now(), lone: &loneServers{options: o},
		pairSlots: &slots{free: o.parallel}, loneSlots: &slots{free: min(o.parallel/2+1, runtime.NumCPU())},
	}
	if s.store, err = report.Open(o.results); err != nil {
		return report.Failed, err
	}
	s.seed = s.store.ChooseSeed(o.seed)
	if s.catalog, err = s.lone.makeTemplate(ctx); err != nil {
		return report.Failed, err
	}
	f, err := lab.Start(ctx, lab.Options{Engine: o.engine, Nodes: 1, Namespaces: true, Programs: programs})
	if err != nil {
		return report.Failed, err
	}
	// The fleet is not closed: that takes minutes for hundreds of hosts, and all of it goes away with the sandbox.
	conn, err := f.Nodes[0].Connect()
	if err != nil {
		return report.Failed, err
	}
	defer conn.Close()
	s.pairs = &pairs{options: o, fleet: f, admin: witnessv1.NewAdminServiceClient(conn), template: s.lone.template()}
	s.catalog.printOverview()
	s.run(ctx)
	return printSummary(s.options, s.results), errors.Join(s.err, f.TakeCrashes(nil))
}

func (s *sweep) run(ctx context.Context) {
	finder := search{try: func(t trial) result { return s.runTrial(ctx, t) }, substitute: s.catalog.substitute}
	if s.only != nil {
		s.addResults(finder.narrowDown(*s.only))
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	if slices.Contains(s.parts, partSettings) {
		batches := s.catalog.splitIntoBatches(s.seed, s.batch)
		if s.sample {
			batches = s.catalog.splitIntoBatches(s.seed, sampleValues)[:1]
		}
		for _, batch := range batches {
			wg.Go(func() { s.addResults(finder.searchSettings(batch)) })
		}
	}
	if slices.Contains(s.parts, partDirectories) {
		wg.Go(func() { s.addResults(finder.narrowAll(s.chooseTrials(directoryTrials()))) })
	}
	if slices.Contains(s.parts, partSteps) {
		trials, err := s.pairs.stepTrials(ctx)
		if err != nil {
			s.addError(fmt.Errorf("list the steps of the emergency paths: %w", err))
		}
		s.addResults(finder.narrowAll(s.chooseTrials(trials)))
	}
}

// chooseTrials returns all trials, or the seed's sample of them.
func (s *sweep) chooseTrials(trials []trial) []trial {
	if !s.sample {
		return trials
	}
	rand.New(rand.NewPCG(s.seed, 1)).Shuffle(len(trials), func(i, j int) { trials[i], trials[j] = trials[j], trials[i] })
	return trials[:min(len(trials), sampleTrials)]
}

// runTrial returns the result of a trial. Values that are usable one by one may conflict, so a lone server tries each
// set of settings before a pair does.
func (s *sweep) runTrial(ctx context.Context, t trial) result {
	if t.kind() == kindSetting && t.On != onLone {
		if r := s.runTrial(ctx, trial{Faults: t.Faults, On: onLone}); r.Outcome != passed {
			r.trial = t
			return r
		}
	}
	r, err := s.getOrRun(t, func(t trial) result {
		limit, run := s.pairSlots, s.pairs.runTrial
		if t.On == onLone {
			limit, run = s.loneSlots, s.lone.runTrial
		}
		limit.acquire(t)
		defer limit.release()
		began := time.Now()
		r := run(ctx, t)
		if t.On != onLone || r.Outcome != passed && len(t.Faults) == 1 {
			logf("%-9s %3.0fs  %s  %.300s", r.Outcome, time.Since(began).Seconds(), r.title(), r.Detail)
		}
		return r
	})
	if err != nil {
		s.addError(fmt.Errorf("save a result: %w", err))
	}
	return r
}

func (s *sweep) addResults(results []result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.results = append(s.results, results...)
}

func (s *sweep) addError(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = errors.Join(s.err, err)
}

func logf(format string, args ...any) { fmt.Printf(format+"\n", args...) }
