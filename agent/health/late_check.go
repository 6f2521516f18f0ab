package health

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// A late health check is reported every second, but keeps running. Giving it up closes its connection, and a new login
// costs an overloaded server far more than the answer does.

const (
	// lateCheckTimeout bounds a check of a database that works, in the default profile.
	lateCheckTimeout = 30 * time.Second
	// progressWaitTimeout is how long the report of a late check waits for a reading of the progress.
	progressWaitTimeout = 150 * time.Millisecond
)

// awaitObservation runs one health check, and reports it for as long as it is late. An engine that shows no progress
// gets no more than CheckTimeout.
func (m *Monitor) awaitObservation(ctx context.Context) (lease.Observation, error) {
	if m.progress == nil {
		return m.Observe(ctx)
	}
	ctx = m.WithTimeouts(ctx)
	began := m.o.Clock()
	checking, cancel := context.WithCancelCause(ctx)
	watched := make(chan struct{})
	watch := time.AfterFunc(engine.ScaleTimeout(ctx, CheckTimeout), func() {
		defer close(watched)
		cancel(m.watchLateCheck(ctx, began, checking.Done()))
	})
	seen, err := m.observe(checking)
	cancel(nil)
	if !watch.Stop() {
		<-watched
	}
	if cause := context.Cause(checking); err != nil && errors.Is(cause, context.DeadlineExceeded) {
		err = cause
	}
	return seen, err
}

// watchLateCheck reports a late check until it is done, or returns why it should be given up.
func (m *Monitor) watchLateCheck(ctx context.Context, began lease.Instant, done <-chan struct{}) error {
	ticker := time.NewTicker(CheckTimeout)
	defer ticker.Stop()
	for {
		var stopped bool
		select {
		case <-done:
			return nil
		case stopped = <-m.startProgressReading(ctx):
		case <-time.After(progressWaitTimeout):
		}
		now := m.o.Clock()
		late := lateError{waited: now.Sub(began), progress: m.judge.readProgress(now)}
		if stopped || m.shouldGiveUp(ctx, late) {
			return late
		}
		m.postFailure(ctx, late)
		select {
		case <-done:
			return nil
		case exit := <-m.o.Engine.Exits():
			m.postExit(exit)
			return late
		case <-ticker.C:
		}
	}
}

// shouldGiveUp ends a check of an idle database in time for another, because only the check's own session may be stuck
// and hold steps down after three leases. An operation's check does not wait that long for its turn.
func (m *Monitor) shouldGiveUp(ctx context.Context, late lateError) bool {
	if late.progress != hosthealth.NoProgress {
		return late.waited >= engine.ScaleTimeout(ctx, lateCheckTimeout)
	}
	return late.waited >= 2*max(CheckTimeout, time.Duration(m.lease.Load())) || m.otherChecks.Load() > 0
}

// lateError is a health check without an answer so far.
type lateError struct {
	waited   time.Duration
	progress hosthealth.Progress
}

func (lateError) Unwrap() error { return context.DeadlineExceeded }

func (e lateError) Error() string {
	text := fmt.Sprintf("no answer for %v", e.waited.Round(time.Second))
	if e.progress != hosthealth.NoProgress {
		text += ", although the database is working"
	}
	return text
}

// startProgressReading asks the engine for its progress in the background, because the disk may hang. The result
// tells whether the database is gone or suspended. It is nil while an earlier reading is still running.
func (m *Monitor) startProgressReading(ctx context.Context) <-chan bool {
	started, isFirst := m.judge.beginReading(m.o.Clock())
	if !started {
		return nil
	}
	stopped := make(chan bool, 1)
	go func() {
		if isFirst {
			_, _ = m.progress.ReadProgress(ctx) // Its commits may be from before a hang.
		}
		p, err := m.progress.ReadProgress(ctx)
		m.judge.endReading(p, err != nil, m.o.Clock())
		stopped <- err != nil
	}()
	return stopped
}
