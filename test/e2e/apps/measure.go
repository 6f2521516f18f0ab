package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/report"
	"github.com/witnessd/witnessd/test/testenv"
	"github.com/witnessd/witnessd/test/workload"
)

const (
	// hangTimeout is how long a request may take.
	hangTimeout = 10 * time.Second
	// recoveryTimeout is how long a host stays off while an application does not commit. It covers Patroni's failover.
	recoveryTimeout = 45 * time.Second
)

// maxPause returns the longest pause with which a run passes, or 0 for any.
func (r row) maxPause(route string) time.Duration {
	isLost := r.name == lostHost || r.name == lostHostLAN
	switch {
	case route == viaVIP && isLost:
		return findProfile(r.profile).Lease + 700*time.Millisecond
	case route == viaBalancer && (isLost || r.name == lostMirror || r.name == cutLink):
		return (checkThreshold+1)*checkInterval + 2*checkTimeout // the balancer's delay, and a last connect timeout
	case route == viaVIP, route == viaBalancer:
		return time.Second // A lost SYN would take longer, and so would waiting for the balancer.
	}
	return 0
}

// maxFailures returns how many requests of a pool may fail in a run that paused it for that long.
func (r row) maxFailures(route string, pause time.Duration) int {
	const connections, connectTimeout = 2, 2 * time.Second
	isPlanned := r.name == switchover || r.name == planned
	switch {
	case route == viaPooler && isPlanned, route == viaPoolerGates && r.name == switchover:
		return 0
	case route == viaGates, route == viaHAProxy && !isPlanned && r.system != underPatroni:
		// A connection is cut, and so is its successor if the route still led to the old primary. The next ones wait.
		return connections * (2 + int(pause/connectTimeout))
	}
	return math.MaxInt
}

// measureEvent makes the nth run of a row. The record's figures are the pauses, and its counts the failed requests,
// both by clientName.
func (l *appLab) measureEvent(ctx context.Context, r row, n int) (report.Record, error) {
	record := report.Record{
		Name: r.String(), At: time.Now(), Slack: l.slack, Figures: map[string]time.Duration{}, Counts: map[string]int{},
	}
	h := &check.History{Engine: l.Spec.Engine, First: l.lastID.Load() + 1, Earlier: l.rowsBefore}
	primary, err := l.prepareEvent(ctx, r)
	if err != nil {
		return record, err
	}
	d, err := l.startLoad(ctx, primary, func(via route) bool {
		return l.via.MatchString(via.name) && (r.name != planned || via.isPooled())
	})
	if err != nil {
		return record, err
	}
	defer d.cancel()
	if r.name != planned {
		time.Sleep(time.Second + rand.N(time.Second)) // any phase of the heartbeats, and no connection is brand new
	}
	began, primary, err := l.runEvent(ctx, r, n, d, h)
	if err != nil {
		return record, err
	}
	d.stopWorkers(hangTimeout)
	d.recordFigures(&record, began)
	l.checkLimits(r, record, d, began, h)
	if err := l.completeHistory(ctx, primary, d, h); err != nil {
		return record, err
	}
	if ctx.Err() != nil { // an interrupted run is not a result
		return record, ctx.Err()
	}
	record.Result, record.Took = check.Judge(h), time.Since(record.At)
	if record.Err() == nil || l.logs == "" {
		return record, nil
	}
	path := filepath.Join(l.logs, fmt.Sprint(r.system, "-", r.name, "-", n+1))
	return record, errors.Join(os.MkdirAll(l.logs, 0o755), h.Write(path+".jsonl"),
		os.WriteFile(path+".log", []byte(l.readLogs(300)), 0o644))
}

// prepareEvent returns the primary once the pair is ready.
func (l *appLab) prepareEvent(ctx context.Context, r row) (*lab.Host, error) {
	if l.balancer == nil {
		return l.manager.awaitReady(ctx)
	}
	l.balancer.misconfigured.Store(r.name == failOpen)
	primary, err := l.manager.awaitReady(ctx)
	if err != nil {
		return nil, err
	}
	// After a lost host, all sessions are at one gate, where the loss of the other would not affect them.
	_, err = primary.Query(ctx, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '"+l.user+"'")
	return primary, err
}

// runEvent returns when the event began and, once the pair is whole again, its primary.
func (l *appLab) runEvent(
	ctx context.Context, r row, n int, d *load, h *check.History,
) (began time.Time, primary *lab.Host, err error) {
	former, err := l.manager.awaitReady(ctx)
	if err != nil {
		return began, nil, err
	}
	began = time.Now()
	off, err := l.causeEvent(ctx, r.name, n, former)
	if err != nil {
		return began, nil, err
	}
	if d.brief.Store(true); r.name == crash {
		time.Sleep(time.Second) // A backend may commit for a moment after its postmaster's death.
	}
	stuck := d.awaitWorkers(ctx, recoveryTimeout)
	if off != nil { // only now, because its kernel's resets would release the clients that hang
		stuck = errors.Join(stuck, d.awaitSessions(ctx, partnerOf(l.Pair, off), hangTimeout))
		if err := l.manager.powerOn(ctx, off); err != nil {
			return began, nil, err
		}
	}
	if r.name == cutLink {
		mirror := partnerOf(l.Pair, former)
		if err := errors.Join(former.RestoreToward(mirror), mirror.RestoreToward(former)); err != nil {
			return began, nil, err
		}
	}
	if primary, err = l.manager.awaitReady(ctx); err != nil {
		return began, nil, err
	}
	if stuck = errors.Join(stuck, d.awaitSessions(ctx, primary, hangTimeout)); stuck != nil {
		l.stuck = true
		h.Add(check.Progress, "%v", stuck)
	}
	return began, primary, testenv.Want(r.name != switchover || primary != former, "%s is still the primary", former.Name)
}

// recordFigures records each client's failed requests and each pool's pause, from the beginning of the event.
func (d *load) recordFigures(record *report.Record, began time.Time) {
	for _, w := range d.workers {
		failures, pause, last := 0, time.Duration(0), began
		for _, op := range w.ops {
			if op.End.Before(began) {
				continue
			}
			if pause = max(pause, op.End.Sub(last)); op.IsAcknowledged() {
				last = op.End
			} else if failures++; failures <= 2 {
				record.Notes = append(record.Notes, fmt.Sprintf("%s: %.200s", w.name, op.Error))
			}
		}
		if record.Counts[w.name] += failures; !w.slow {
			record.Figures[w.name] = pause
		}
	}
	for _, s := range d.sessions {
		if record.Counts[s.name] = 0; !s.running.Load() {
			record.Counts[s.name], record.Notes = 1, append(record.Notes, s.name+": "+s.output)
		}
	}
}

func (o options) checkLimits(r row, record report.Record, d *load, began time.Time, h *check.History) {
	slack := max(1, o.slack)
	for _, route := range routeNames {
		limit := time.Duration(slack) * r.maxPause(route)
		for _, application := range slices.Concat(libraryNames(), benchmarkNames) {
			name := clientName(application, route)
			if record.Counts[name] > r.maxFailures(route, record.Figures[name]) {
				h.Add(check.Progress, "%s: %d requests failed", name, record.Counts[name])
			}
			if limit > 0 && record.Figures[name] > limit {
				h.Add(check.Timing, "%s paused for %v, more than %v", name, record.Figures[name], limit)
			}
		}
	}
	for _, w := range d.workers {
		for _, op := range w.ops {
			if w.route.name == viaBalancer && strings.Contains(op.Error, "read-only transaction") {
				h.Add(check.Progress, "a request of %s reached the mirror: %s", w.name, op.Error)
			}
			took := op.End.Sub(op.Start)
			limit := time.Duration(slack) * max(hangTimeout, r.maxPause(w.route.name))
			if op.End.After(began) && took > limit && r.system != underPatroni {
				h.Add(check.Timing, "a request of %s took %v", w.name, took)
			}
		}
	}
}

// completeHistory adds the requests, the primary's rows and any crashes.
func (l *appLab) completeHistory(ctx context.Context, primary *lab.Host, d *load, h *check.History) error {
	for _, w := range d.workers {
		h.Ops = append(h.Ops, w.ops...)
	}
	counts, err := countRows(ctx, primary, "requests")
	rows := map[int64]bool{}
	for id, n := range counts {
		if rows[id] = true; n > 1 && id >= h.First {
			h.Add(check.Safety, "request %d was applied %d times", id, n)
		}
	}
	h.Copies, l.rowsBefore = []workload.Copy{workload.CopyOfRows(rows, h.First)}, int64(len(rows))
	if err := l.TakeCrashes(l.Pair); err != nil {
		h.Add(check.Safety, "%v", err)
	}
	return err
}
