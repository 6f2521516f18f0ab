package main

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"
)

// soakRow is the name of the soak in the results.
const soakRow = "soak"

// jitter is a degraded link that must not trigger any decision.
var jitter = fleet.Line{Loss: 0.002, Delay: 5 * time.Millisecond, Jitter: 5 * time.Millisecond}

// soakFor degrades every link and loads every CPU. The pair must stay armed.
func (m *matrix) soakFor(ctx context.Context, long time.Duration) error {
	if err := m.ensureFleet(ctx, lab{Lines: true}, m.options.profile); err != nil {
		return err
	}
	r, err := m.beginRun(ctx, row{})
	if err != nil {
		return err
	}
	m.printf("soak: %v with %s on every cable and %d busy cores", long, describeLine(jitter), runtime.NumCPU())
	quiet := row{badLine: true, decision: staysArmed("no failover; stays armed").withDeadline(long)}
	res, err := m.measureOne(ctx, r, quiet, func(ctx context.Context, r *run) error { return m.runSoak(ctx, r, long) })
	if err != nil {
		return err
	}
	res.Row = soakRow
	res.Notes = append(res.Notes, fmt.Sprintf("%v, %s on every cable, %d busy cores", long, describeLine(jitter),
		runtime.NumCPU()))
	return m.recordResult(res, "soak")
}

func (m *matrix) runSoak(ctx context.Context, r *run, long time.Duration) error {
	set := func(l fleet.Line) error {
		for _, h := range r.pair.Hosts {
			if err := h.SetLine(l); err != nil {
				return err
			}
		}
		for _, n := range r.fleet.Nodes {
			if err := n.SetLine(l); err != nil {
				return err
			}
		}
		return nil
	}
	if err := set(jitter); err != nil {
		return err
	}
	busy, stop := context.WithCancel(ctx)
	defer stop()
	if err := r.fleet.LoadCPUs(busy, runtime.NumCPU()); err != nil {
		return err
	}
	for end := r.began.Add(long); time.Now().Before(end); {
		if err := clock.Sleep(ctx, min(time.Minute, time.Until(end))); err != nil {
			return err
		}
		p, err := r.fleet.Get(ctx, r.pair.Name)
		if err != nil {
			m.printf("    after %v: %v", time.Since(r.began).Round(time.Second), err)
			continue
		}
		m.printf("    after %v: epoch %d, armed %v", time.Since(r.began).Round(time.Second), p.GetEpoch(), fleet.Armed(p))
	}
	return set(fleet.Line{})
}

func describeLine(l fleet.Line) string {
	return fmt.Sprintf("%.1f %% loss and %v ± %v", l.Loss*100, l.Delay, l.Jitter)
}
