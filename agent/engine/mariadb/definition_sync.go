//go:build linux

package mariadb

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// The server syncs the GTID of DDL, but neither db.opt nor the directories that the statement has changed. For half a
// minute, a power loss could take a definition that the position includes. A mirror that returns alone would be
// promoted without it, and a primary has no clone to repair it. So the agent syncs them with every health check.

const (
	// The time between two searches grows with their cost, up to maxDefinitionSyncInterval.
	definitionSyncCostFactor  = 20
	maxDefinitionSyncInterval = 5 * time.Second
	// fileTimeTolerance is how much a file's time can be behind the clock.
	fileTimeTolerance = time.Second
)

// definitionSync is the state of that work. Only Observe uses it.
type definitionSync struct {
	rounds background.Poller[definitionRound]
	last   definitionRound
}

// definitionRound is the outcome of one search and its syncs.
type definitionRound struct {
	syncedUntil time.Time     // earlier changes are on disk
	took        time.Duration // by the search
	err         error
}

// syncDefinitions starts the next round if it is due, and reports the failure of the last.
func (e *Engine) syncDefinitions(ctx context.Context, r *process.Run, state *engine.State) {
	d := &e.definitionSync
	since := d.last.syncedUntil
	if since.IsZero() {
		since = clock.Now().Add(-writebackDelay)
	}
	d.last, _ = d.rounds.Latest(ctx, background.Check[definitionRound]{
		Subject: r.ID, Timeout: syncTimeout, Start: e.tasks.Until(r.Gone),
		Interval: min(definitionSyncCostFactor*d.last.took, maxDefinitionSyncInterval),
		Run: func(context.Context) definitionRound {
			began := clock.Now()
			changed := e.inst.ListChangedDefinitions(since)
			round := definitionRound{syncedUntil: since, took: clock.Since(began)}
			round.err = instance.SyncPaths(changed)
			if round.err == nil {
				round.syncedUntil = began.Add(-fileTimeTolerance)
			}
			return round
		},
	})
	if d.last.err != nil {
		warn(state, warning.CheckFailed.With(
			"a power loss could undo recent DDL, whose files cannot be synced: "+engine.OneLine(d.last.err.Error()), ""))
	}
}
