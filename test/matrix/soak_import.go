package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"
)

const (
	nodeRestartInterval = 10 * time.Second
	nodeRejoinTimeout   = 30 * time.Second
)

// importSoak tests whether a profile is safe on a saturated machine. The primary must keep running. It may be exposed,
// because an import can outrun the mirror.
type importSoak struct {
	matrix   *matrix
	long     time.Duration
	imported atomic.Int64 // bytes
	restarts int          // of nodes
	// An exposed primary needs no lease, so only the armed seconds test the profile.
	seconds, armedSeconds int
}

// soakWithImport loads every CPU, imports at full speed and restarts one node after the other.
func (m *matrix) soakWithImport(ctx context.Context, long time.Duration) error {
	if err := m.ensureFleet(ctx, lab{}, m.options.profile); err != nil {
		return err
	}
	r, err := m.beginRun(ctx, row{})
	if err != nil {
		return err
	}
	m.printf("soak: %v of profile %s with %d busy cores, an import and rolling node restarts", long, m.profile,
		runtime.NumCPU())
	s := &importSoak{matrix: m, long: long}
	res, err := m.measureOne(ctx, r, row{decision: decision{epoch: stays, right: anyRight, service: anyService}}, s.inject)
	if err != nil {
		return err
	}
	exposures := 0
	for _, kind := range res.Steps {
		if kind == exposed {
			exposures++
		}
	}
	res.Row = importSoakRow
	res.Notes = append(res.Notes, fmt.Sprintf("%v: %d exposures, %d node restarts, %.1f GB imported, armed in %d of %d "+
		"samples", r.repaired.Sub(r.began).Round(time.Second), exposures, s.restarts, float64(s.imported.Load())/1e9,
		s.armedSeconds, s.seconds))
	return m.recordResult(res, importSoakRow)
}

// inject applies the load until the time is over or a part of it fails. The import uses one session throughout, so any
// restart of the primary's database ends it.
func (s *importSoak) inject(ctx context.Context, r *run) error {
	load, stop := context.WithCancel(ctx)
	defer stop()
	if err := r.fleet.LoadCPUs(load, runtime.NumCPU()); err != nil {
		return err
	}
	var importErr, restartErr error
	var workers sync.WaitGroup
	workers.Go(func() {
		defer stop()
		if err := r.primary.Import(load, &s.imported); load.Err() == nil {
			importErr = err
		}
	})
	workers.Go(func() {
		defer stop()
		for clock.Sleep(load, nodeRestartInterval) == nil {
			if restartErr = restartAndRejoin(ctx, r.fleet.Nodes[s.restarts%len(r.fleet.Nodes)]); restartErr != nil {
				return
			}
			s.restarts++
		}
	})
	s.sampleState(load, r)
	stop()
	workers.Wait()
	s.matrix.printSoakState(ctx, r)
	if err := errors.Join(importErr, restartErr); err != nil {
		r.addFailure("%v", err)
	}
	if at, fenced := r.primary.LogTime(r.began, "fenced"); fenced {
		r.addFailure("the primary was fenced after %v", at.Sub(r.began).Round(time.Millisecond))
	}
	if s.imported.Load() == 0 || 2*s.armedSeconds < s.seconds {
		r.addFailure("the profile was not tested: nothing was imported, or the pair was not armed for half of the time")
	}
	return ctx.Err()
}

// sampleState reads the pair every second and prints it every minute, until the time is over.
func (s *importSoak) sampleState(ctx context.Context, r *run) {
	nextPrint := time.Minute
	for clock.Sleep(ctx, time.Second) == nil && time.Since(r.began) < s.long {
		s.seconds++
		if p, err := r.fleet.Get(ctx, r.pair.Name); err == nil && fleet.Armed(p) {
			s.armedSeconds++
		}
		if time.Since(r.began) >= nextPrint {
			s.matrix.printSoakState(ctx, r)
			nextPrint += time.Minute
		}
	}
}

// restartAndRejoin restarts a node cleanly and waits until it knows a leader.
func restartAndRejoin(ctx context.Context, n *fleet.Node) error {
	n.Stop()
	if err := n.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, nodeRejoinTimeout)
	defer cancel()
	for clock.Sleep(ctx, 200*time.Millisecond) == nil {
		if status, err := n.Status(ctx); err == nil && status.GetReady() {
			return nil
		}
	}
	return fmt.Errorf("node %s has not rejoined within %v of its restart", n.ID, nodeRejoinTimeout)
}
