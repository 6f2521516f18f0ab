package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
	"github.com/witnessd/witnessd/test/workload"
)

const (
	// requestInterval is a worker's pause after each request, failed or not.
	requestInterval = 100 * time.Millisecond
	// longestTransaction bounds the random length of a slow worker's transactions.
	longestTransaction = time.Second
)

// worker sends one request after the other. Each pool has a quick and a slow one.
type worker struct {
	pool
	slow bool
	ops  []workload.Op // complete once the load has stopped
	last atomic.Pointer[workload.Op]
}

// load is the applications' work during one event.
type load struct {
	workers  []*worker
	sessions []*session
	// brief shortens the slow transactions while they would only prolong the suite.
	brief, stopping atomic.Bool
	cancel          context.CancelFunc
	ended           sync.WaitGroup
}

// startLoad returns once every application on the chosen routes commits.
func (l *appLab) startLoad(ctx context.Context, primary *lab.Host, chosen func(route) bool) (d *load, err error) {
	d = &load{}
	ctx, d.cancel = context.WithCancel(ctx)
	d.brief.Store(true)
	for _, p := range l.pools {
		if chosen(p.route) {
			d.workers = append(d.workers, &worker{pool: p}, &worker{pool: p, slow: true})
		}
	}
	for _, w := range d.workers {
		d.ended.Go(func() { l.runWorker(ctx, d, w) })
	}
	for _, b := range l.benchmarks {
		if chosen(b.route) {
			d.sessions = append(d.sessions, &session{benchmark: b})
		}
	}
	if err = d.awaitWorkers(ctx, stepTimeout); err == nil {
		d.brief.Store(false)
		err = testenv.Poll(ctx, recoveryTimeout, func() error { return d.startSessions(ctx, l.Outside(), primary) })
	}
	if err != nil {
		d.cancel()
		return nil, fmt.Errorf("start the applications: %w", err)
	}
	return d, nil
}

// startSessions starts the benchmarks that do not run. On a busy machine, a login may time out.
func (d *load) startSessions(ctx context.Context, machine lab.Machine, primary *lab.Host) (err error) {
	for _, s := range d.sessions {
		if !s.running.Load() {
			err = errors.Join(err, s.start(ctx, machine))
		}
	}
	err = errors.Join(err, d.awaitSessions(ctx, primary, recoveryTimeout))
	for _, s := range d.sessions {
		if !s.running.Load() {
			err = errors.Join(err, fmt.Errorf("%s has exited: %s", s.name, s.output))
		}
	}
	return err
}

func (l *appLab) runWorker(ctx context.Context, d *load, w *worker) {
	for delay := rand.N(requestInterval); clock.Sleep(ctx, delay) == nil && !d.stopping.Load(); delay = requestInterval {
		var length time.Duration
		if w.slow && !d.brief.Load() {
			length = rand.N(longestTransaction)
		}
		op := workload.Op{Kind: workload.Insert, ID: l.lastID.Add(1), Client: w.name, Start: time.Now()}
		op.Finish(w.commit(ctx, op.ID, fmt.Sprintf(l.insert, "requests", op.ID, length.Seconds())))
		w.ops = append(w.ops, op)
		w.last.Store(&op)
	}
}

// awaitWorkers waits until every worker's latest request was sent after this call, and has committed.
func (d *load) awaitWorkers(ctx context.Context, timeout time.Duration) error {
	since := time.Now()
	return testenv.Poll(ctx, timeout, func() (err error) {
		for _, w := range d.workers {
			if op := w.last.Load(); op == nil || op.Start.Before(since) {
				err = errors.Join(err, fmt.Errorf("%s hangs", w.name))
			} else if !op.IsAcknowledged() {
				err = errors.Join(err, fmt.Errorf("%s cannot commit: %s", w.name, op.Error))
			}
		}
		return err
	})
}

// awaitSessions waits until every benchmark has committed again or exited.
func (d *load) awaitSessions(ctx context.Context, primary *lab.Host, timeout time.Duration) error {
	before, err := countRows(ctx, primary, "benchmarks")
	if err != nil {
		return err
	}
	return testenv.Poll(ctx, timeout, func() error {
		after, err := countRows(ctx, primary, "benchmarks")
		for _, s := range d.sessions {
			if s.running.Load() && after[s.number] == before[s.number] {
				err = errors.Join(err, fmt.Errorf("%s hangs", s.name))
			}
		}
		return err
	})
}

// stopWorkers waits for the running requests, and after the timeout gives them up.
func (d *load) stopWorkers(timeout time.Duration) {
	d.stopping.Store(true)
	defer time.AfterFunc(timeout, d.cancel).Stop()
	d.ended.Wait()
}
