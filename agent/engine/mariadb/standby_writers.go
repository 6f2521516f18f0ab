//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// read_only does not stop an account with READ_ONLY ADMIN, and no supported version has a setting that does. A standby
// would acknowledge such a write, which the primary never gets. It therefore counts as writable, which keeps clients
// out, unless a recent check of its own grant tables has found no such account. Grants arrive by replication at any
// time, so every health check asks whether one has, and reads the tables again if so.

const (
	// The time between two checks grows with their cost, from minWritersInterval to maxWritersInterval.
	minWritersInterval = 50 * time.Millisecond
	maxWritersInterval = time.Second
	writersCostFactor  = 10
	// writersMaxAge is how long a result is valid. It bridges a check that fails on a lock.
	writersMaxAge = 3 * time.Second
	// grantsRereadInterval bounds how long a direct change of the tables, which no counter shows, goes unnoticed.
	grantsRereadInterval = 30 * time.Second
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

	failure        error     // of the latest check
	uncheckedSince time.Time // since when a replicating standby has had no valid result; zero otherwise
}

// writersResult is the outcome of one check. The zero value is a failure.
type writersResult struct {
	run     string
	began   time.Time
	took    time.Duration
	writers string // "": none
	err     error

	changes   int64     // the server's count of statements that change privileges
	changedAt time.Time // when that count was first seen
	readAt    time.Time // when the grant tables were last read
}

// isRereadDue reports whether the grant tables must be read although no new statement was counted. The last one may
// have waited for a lock, so the readings go on after it, at intervals that double.
func (w writersResult) isRereadDue(now time.Time) bool {
	return now.Sub(w.readAt) >= min(w.readAt.Sub(w.changedAt), grantsRereadInterval)
}

// observeWriters reports whether a client on another host may be able to write on a server that is not a primary, and
// why. Both come from one result, so the warning lasts as long as readers are kept out.
func (e *Engine) observeWriters(ctx context.Context, r *process.Run, state *engine.State) {
	const effect = "the role endpoints and the kernel fence, where it is used, keep readers off this standby, because "
	w := &e.notices.writers
	writers, isKnown := e.pollWriters(ctx, r)
	state.Writable = !isKnown || writers != ""
	if isKnown || !state.Following {
		w.uncheckedSince = time.Time{}
	} else if w.uncheckedSince.IsZero() {
		w.uncheckedSince = clock.Now()
	}
	switch {
	case writers != "":
		warn(state, warning.ReadOnlyBypass.With(effect+writers+" may write despite read_only",
			sqlconn.ReadOnlyBypassRemedy))
	case !w.uncheckedSince.IsZero() && clock.Since(w.uncheckedSince) > maxWritersInterval: // Not after every start.
		warn(state, warning.ReadOnlyBypass.With(
			fmt.Sprint(effect, "its accounts could not be checked: ", cmp.Or(w.failure, errWritersSlow)),
			"run witness-agent doctor on this host"))
	}
}

var errWritersSlow = errors.New("the query takes too long")

// pollWriters starts a check if one is due. It returns the last result for this run, and whether that is still valid.
func (e *Engine) pollWriters(ctx context.Context, r *process.Run) (writers string, isKnown bool) {
	w := &e.notices.writers
	last := w.last
	var done chan struct{}
	check := background.Check[writersResult]{
		Subject: r.ID, Timeout: noticeInterval,
		Interval: min(max(minWritersInterval, writersCostFactor*last.took), maxWritersInterval),
		Start: func(ctx context.Context, round func(context.Context)) bool {
			ended := make(chan struct{})
			done = ended
			return e.tasks.Go(ctx, r.Gone, func(ctx context.Context) {
				defer close(ended)
				round(ctx)
			})
		},
		Run: func(ctx context.Context) writersResult { return e.findWriters(ctx, r, last) },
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
	w.failure = found.err
	if found.run == r.ID {
		if found.writers == "" && w.last.writers != "" {
			e.log.InfoContext(ctx, "admitting readers to this standby again")
		}
		w.last = found
	}
	if w.last.run != r.ID {
		return "", false
	}
	return w.last.writers, clock.Since(w.last.began) <= engine.ScaleTimeout(ctx, writersMaxAge)
}

// findWriters is one check, and renews the last result if it still holds.
func (e *Engine) findWriters(ctx context.Context, r *process.Run, last writersResult) writersResult {
	began := clock.Now()
	changes, err := e.checkConn.CountPrivilegeChanges(ctx)
	if err != nil {
		return writersResult{err: err}
	}
	found := last
	if last.run != r.ID || last.changes != changes {
		found = writersResult{run: r.ID, changes: changes, changedAt: began}
	}
	if found.readAt.IsZero() || found.isRereadDue(began) {
		writers, err := e.checkConn.RemoteWriters(ctx)
		if err != nil {
			return writersResult{err: err}
		}
		found.writers = engine.JoinFew(writers)
		found.readAt = began
	}
	found.began = began
	found.took = clock.Since(began)
	return found
}
