//go:build linux

package mariadb

import (
	"context"
	"log/slog"
	"time"

	"github.com/witnessd/witnessd/agent/engine/internal/process"
	"github.com/witnessd/witnessd/agent/engine/internal/textlist"
	"github.com/witnessd/witnessd/agent/internal/background"
	"github.com/witnessd/witnessd/agent/internal/timeouts"
	"github.com/witnessd/witnessd/internal/clock"
)

// read_only does not stop an account with READ_ONLY ADMIN, and no supported version has a setting that does. A standby
// would acknowledge such a write, which the primary never gets. It therefore counts as writable, which keeps clients
// out, unless a recent check of its own grant tables has found no such account. Grants arrive by replication at any
// time, so every health check repeats that.

const (
	// The time between two checks grows with their cost, from minWritersInterval to maxWritersInterval.
	minWritersInterval = 50 * time.Millisecond
	maxWritersInterval = time.Second
	writersCostFactor  = 10
	// writersMaxAge is how long a result is valid. It bridges a check that fails on a lock.
	writersMaxAge = 3 * time.Second
	// A health check waits for writersWaitTimeout, or for firstWritersWaitTimeout if the readers of an earlier agent would
	// otherwise be cut off.
	writersWaitTimeout      = 10 * time.Millisecond
	firstWritersWaitTimeout = 200 * time.Millisecond
)

// standbyWriters is the state of that check. Only Observe uses it.
type standbyWriters struct {
	rounds  background.Poller[writersResult]
	last    writersResult // the last that was not a failure
	started bool
}

// writersResult is the outcome of one check. The zero value is a failure.
type writersResult struct {
	run     string
	began   time.Time
	took    time.Duration
	writers string // "": none
}

// mayAcceptWrites reports whether a client on another host may be able to write on a server that is not a primary.
func (e *Engine) mayAcceptWrites(ctx context.Context, r *process.Run) bool {
	w := &e.notices.writers
	var done chan struct{}
	check := background.Check[writersResult]{
		Subject: r.ID, Timeout: noticeInterval,
		Interval: min(max(minWritersInterval, writersCostFactor*w.last.took), maxWritersInterval),
		Start: func(ctx context.Context, round func(context.Context)) bool {
			ended := make(chan struct{})
			done = ended
			return e.tasks.Go(ctx, r.Gone, func(ctx context.Context) {
				defer close(ended)
				round(ctx)
			})
		},
		Run: func(ctx context.Context) writersResult { return e.findWriters(ctx, r) },
	}
	found, _ := w.rounds.Latest(ctx, check)
	if done != nil && !e.promoting.Load() {
		timeout := writersWaitTimeout
		if !w.started {
			timeout = firstWritersWaitTimeout
		}
		select {
		case <-done:
			found, _ = w.rounds.Latest(ctx, check)
		case <-time.After(timeout):
		case <-ctx.Done():
		}
	}
	w.started = true
	if found.run == r.ID {
		if found.writers != "" && found.writers != w.last.writers {
			e.log.WarnContext(ctx, "keeping readers out of this standby, because they could write despite read_only",
				slog.String("through", found.writers))
		}
		w.last = found
	}
	isRecent := w.last.run == r.ID && clock.Since(w.last.began) <= timeouts.Scale(ctx, writersMaxAge)
	return !isRecent || w.last.writers != ""
}

func (e *Engine) findWriters(ctx context.Context, r *process.Run) writersResult {
	began := clock.Now()
	writers, err := e.checkConn.RemoteWriters(ctx)
	if err != nil {
		return writersResult{} // The other checks report a server that cannot be queried.
	}
	return writersResult{run: r.ID, began: began, took: clock.Since(began), writers: textlist.JoinFew(writers)}
}
