package main

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/test/fleet"
)

// The names of the soaks in the results.
const (
	soakRow       = "soak"
	importSoakRow = "soak-import"
)

// chooseSoak returns the soak that the options ask for. A named profile is tested under an import, which needs
// PostgreSQL.
func (o *options) chooseSoak() string {
	if o.profile != "" && o.engine == onPostgres {
		return importSoakRow
	}
	return soakRow
}

// soakFor runs the chosen soak.
func (m *matrix) soakFor(ctx context.Context, long time.Duration) error {
	if m.options.chooseSoak() == importSoakRow {
		return m.soakWithImport(ctx, long)
	}
	return m.soakWithJitter(ctx, long)
}

// jitter is a degraded link that must not trigger any decision.
var jitter = fleet.Line{Loss: 0.002, Delay: 5 * time.Millisecond, Jitter: 5 * time.Millisecond}

// soakWithJitter degrades every link and loads every CPU. The pair must stay armed.
func (m *matrix) soakWithJitter(ctx context.Context, long time.Duration) error {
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
		m.printSoakState(ctx, r)
	}
	return set(fleet.Line{})
}

// printSoakState prints the pair's state and the delays that its agents have measured.
func (m *matrix) printSoakState(ctx context.Context, r *run) {
	elapsed := time.Since(r.began).Round(time.Second)
	p, err := r.fleet.Get(ctx, r.pair.Name)
	if err != nil {
		m.printf("    after %v: %v", elapsed, err)
		return
	}
	m.printf("    after %v: epoch %d, armed %v", elapsed, p.GetEpoch(), fleet.Armed(p))
	for _, h := range p.GetHosts() {
		m.printf("        %s: %s", h.GetHost(), view.Delays(p, h).Text)
	}
}

func describeLine(l fleet.Line) string {
	return fmt.Sprintf("%.1f %% loss and %v ± %v", l.Loss*100, l.Delay, l.Jitter)
}
