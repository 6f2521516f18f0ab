//go:build linux

package postgres

import (
	"cmp"
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// actionLockTimeout is how long a statement of an operation waits for a lock. A release of commits then goes on
	// without a session, as after a refused login.
	actionLockTimeout = 2 * time.Second
	// lockHolderInterval is the time between two searches for a lock's holder.
	lockHolderInterval = 10 * time.Second
)

// lockWait describes a lock for which the agent's sessions wait. health.mu guards it.
type lockWait struct {
	holders  string
	searchAt time.Time // when the next search may start
}

// lockWarnings reports a lock that blocks the health check, the test commit or new sessions.
func (e *Engine) lockWarnings(ctx context.Context, r *postmaster.Run, blocksCheck bool) []engine.Warning {
	h := &e.health
	h.mu.Lock()
	defer h.mu.Unlock()
	blocksSessions := blocksCheck || h.loginLocked
	if !blocksSessions && !h.writeLocked {
		h.lock = nil
		return nil
	}
	if h.lock == nil {
		h.lock = &lockWait{}
	}
	if lock := h.lock; !clock.Now().Before(lock.searchAt) {
		lock.searchAt = clock.Now().Add(lockHolderInterval)
		e.checkStarter(r.Gone)(ctx, func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, lockHolderInterval)
			defer cancel()
			holders := e.inst.DescribeLockHolders(ctx, r, e.writeConn)
			h.mu.Lock()
			defer h.mu.Unlock()
			lock.holders = holders
			if holders == "" {
				// A login to template1 may be waiting too, and each further one would take a connection.
				lock.searchAt = clock.Now().Add(time.Hour)
			}
		})
	}
	return []engine.Warning{warning.LockWait.If(blocksSessions).With(
		"the agent's sessions in database "+e.cfg.Database+" wait for a catalog lock of "+
			cmp.Or(h.lock.holders, "another session"),
		"wait for that transaction, or end it with pg_terminate_backend")}
}
