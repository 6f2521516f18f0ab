//go:build linux

package mariadb

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine/internal/process"
	"github.com/witnessd/witnessd/internal/clock"
)

// isClient reports whether a row of the process list is neither a thread of the server's own nor a replica.
func (r row) isClient() bool {
	return !r.dumps() && r["command"] != "Daemon" && r["user"] != "system user" && r["user"] != "event_scheduler"
}

// isOneOf reports whether a row of run r's process list is the connection of one of the sessions.
func (r row) isOneOf(run *process.Run, sessions ...*session) bool {
	return slices.ContainsFunc(sessions, func(s *session) bool {
		return s.serverPID.Load() == int64(run.PID) && s.id.Load() == r["id"]
	})
}

// isAgent reports whether a row of the process list is a kept session of this agent, or one of its partner.
func (e *Engine) isAgent(r *process.Run, found row) bool {
	return found["user"] == e.cfg.ReplicationUser || found.isOneOf(r, e.keptSessions()...)
}

// terminateClients terminates the client sessions that chosen selects.
func (e *Engine) terminateClients(ctx context.Context, chosen func(row) bool) error {
	all, err := e.killing.sessions(ctx)
	for _, found := range all {
		if err == nil && found.isClient() && chosen(found) {
			err = e.killing.kill(ctx, found["id"])
		}
	}
	if err != nil {
		return fmt.Errorf("terminate client sessions: %w", err)
	}
	return nil
}

// evictionInterval is the time between two passes of evictClients. A session is terminated by the second that sees it.
const evictionInterval = 125 * time.Millisecond

// evictClients terminates a mirror's client sessions for as long as its promotion lasts, unless that is over quickly.
// The server does not tell who holds the lock that the applier waits for: even an idle session may.
func (e *Engine) evictClients(ctx context.Context, r *process.Run) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		// The first pass gives a new connection of the agent's own the time to record its id.
		seen := map[string]bool{}
		for clock.Sleep(ctx, evictionInterval) == nil {
			err := e.terminateClients(ctx, func(found row) bool {
				again := seen[found["id"]] && !e.isAgent(r, found)
				seen[found["id"]] = true
				if again && found["command"] != "Killed" {
					e.log.InfoContext(ctx, "terminating a session that may delay the promotion",
						slog.String("client", found.client()))
				}
				return again
			})
			if err != nil && ctx.Err() == nil {
				e.log.WarnContext(ctx, "sessions may delay the promotion", slog.Any("error", err))
			}
		}
	}()
	return func() { cancel(); <-done }
}
