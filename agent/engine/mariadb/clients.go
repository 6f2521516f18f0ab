//go:build linux

package mariadb

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// isAgent reports whether a process list row is a persistent session of this agent, or a session of another host.
func (e *Engine) isAgent(r *process.Run, found sqlconn.Row) bool {
	return e.accounts().Contains(found["user"]) || found.IsOneOf(r, e.keptSessions()...) ||
		e.relay.isWatchdog(r, found)
}

// terminateClients terminates the client sessions that chosen selects.
func (e *Engine) terminateClients(ctx context.Context, chosen func(sqlconn.Row) bool) error {
	_, err := e.killConn.KillWhere(ctx, func(found sqlconn.Row) bool { return found.IsClient() && chosen(found) })
	if err != nil {
		return fmt.Errorf("terminate client sessions: %w", err)
	}
	return nil
}

// evictionInterval is the time between passes of evictClients. A session is terminated once two passes have seen
// it.
const evictionInterval = 125 * time.Millisecond

// evictClients terminates a mirror's client sessions during a promotion that does not finish quickly. The server
// does not report which session blocks the applier, and even an idle one may.
func (e *Engine) evictClients(ctx context.Context, r *process.Run) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		// The first pass gives a new agent connection time to record its ID.
		seen := map[string]bool{}
		for clock.Sleep(ctx, evictionInterval) == nil {
			err := e.terminateClients(ctx, func(found sqlconn.Row) bool {
				again := seen[found["id"]] && !e.isAgent(r, found)
				seen[found["id"]] = true
				if again && found["command"] != "Killed" {
					e.log.InfoContext(ctx, "terminating a session that may delay the promotion",
						slog.String("client", found.ClientName()))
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
