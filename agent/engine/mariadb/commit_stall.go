//go:build linux

package mariadb

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// The count of killed waits is lost with the server. Query timeouts expire while commits are stuck, so the count is
// then recorded as unknown, until the mirror confirms a commit or the agent has followed it up to the server's exit.
// Fence does not read it, because nothing may delay the kill.

const (
	// stallDelay is how long commits must wait without any confirmation to count as stuck.
	stallDelay = 400 * time.Millisecond
	// stallPollInterval is the time between two readings of the count while commits are stuck.
	stallPollInterval = 10 * time.Millisecond
	// lastReadingTimeout is how long a reading counts as the last one before the server's exit.
	lastReadingTimeout = 500 * time.Millisecond
)

// commitStall tracks whether a primary's commits are stuck.
type commitStall struct {
	acknowledged uint64    // at the last poll; used only by Observe
	since        time.Time // when a commit was first seen waiting after that; used only by Observe

	stuck    atomic.Bool
	watching sync.Mutex // held while watchStall runs
}

func (s *commitStall) reset(status sqlconn.SemiSyncStatus, stuck bool) {
	s.acknowledged = status.Acknowledged
	s.since = time.Time{}
	s.stuck.Store(stuck)
}

// observeStall reports whether commits are stuck, and then starts watchStall.
func (e *Engine) observeStall(
	ctx context.Context, r *process.Run, status sqlconn.SemiSyncStatus, all []sqlconn.Row, state *engine.State,
) bool {
	s := &e.killed.stall
	if status.Acknowledged != s.acknowledged || state.Commits == engine.CommitsAlone {
		s.reset(status, false)
	}
	switch {
	case !slices.ContainsFunc(all, sqlconn.Row.WaitsForMirror):
		s.since = time.Time{}
	case s.since.IsZero():
		s.since = clock.Now()
	case clock.Since(s.since) >= stallDelay && !r.Asked.Load(): // A late poll must not undo the result of watchStall.
		s.stuck.Store(true)
	}
	stuck := s.stuck.Load()
	if stuck && s.watching.TryLock() && !e.tasks.Go(ctx, nil, func(ctx context.Context) {
		defer s.watching.Unlock()
		e.watchStall(ctx, r, status.Async)
	}) {
		s.watching.Unlock()
	}
	return stuck
}

// watchStall records the count as known if the server exits with the counters that the last poll saw.
func (e *Engine) watchStall(ctx context.Context, r *process.Run, counted sqlconn.AsyncCounters) {
	s := &e.killed.stall
	for read := clock.Now(); s.stuck.Load() && clock.Sleep(ctx, stallPollInterval) == nil; {
		began := clock.Now()
		status, err := e.killConn.SemiSyncStatus(ctx)
		if err != nil && ctx.Err() == nil && clock.Since(read) < lastReadingTimeout && isExiting(r) {
			s.stuck.Store(false)
			e.recordKilledWaits(ctx)
		}
		if err != nil || status.Async != counted {
			return
		}
		read = began
	}
}

// isExiting reports whether a server that has closed a connection was stopped or has crashed.
func isExiting(r *process.Run) bool {
	select {
	case <-r.Gone:
		return true
	case <-time.After(lastReadingTimeout):
		return r.Asked.Load() // Freeing a large buffer pool takes longer.
	}
}
