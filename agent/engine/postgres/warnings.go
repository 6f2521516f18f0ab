//go:build linux

package postgres

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/drift"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/logical"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
	"github.com/witnessd/witnessd/internal/clock"
)

const (
	// warningsInterval is the maximum age of warnings. Their causes develop over minutes.
	warningsInterval = 5 * time.Second
	// warningsTimeout bounds one round of checks. The health probes detect an unresponsive server.
	warningsTimeout = 10 * time.Second
)

// warningSource returns what an operator should fix although the instance works. It may be slow.
type warningSource func(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) []engine.Warning

// warningSources returns the sources in the order in which they run.
func (e *Engine) warningSources() []warningSource {
	return []warningSource{
		e.diskWarnings,
		e.inst.EnvironmentWarnings,
		e.checkedSource("other receivers with the mirror's name", e.duplicateWarnings),
		e.checkedSource("whether replay is paused", e.pauseWarnings),
		e.checkedSource("the number of connections", checks.ConnectionWarnings),
		e.checkedSource("the configuration", e.configurationWarnings),
		e.checkedSource("the replication password", e.inst.ReadPasswordVerifier),
		requiredForReadiness(e.checkedSource("whether commits wait for the mirror", e.checker.DurabilityWarnings)),
		e.checkedSource("unlogged tables", e.unloggedWarnings),
		e.checkedSource("the mirror's slot", e.slotWarnings),
		e.checkedSource("other replication slots", e.foreignSlotWarnings),
		e.checkedSource("saved data directories", e.discardedWarning),
		e.checkedSource("the adopted server's settings", e.checker.AdoptionWarnings),
		e.checkedSource("logical slots", logical.Checker{Instance: e.inst, IsReplica: e.replicas.IsReplica()}.Warnings),
		e.checkedSource("how the hosts differ", e.drift.DifferenceWarnings),
		e.checkedSource("WAL archiving", e.checker.ArchiveWarning),
		e.checkedSource("backup_slots", e.copyBackupSlots),
		e.watchLogSettings,
		e.watchArchive,
	}
}

// warningCache holds the warnings of the last round of checks.
type warningCache struct {
	mu        sync.Mutex
	run       string
	list      []engine.Warning
	checkedAt time.Time
	began     time.Time // of the round that is under way
	running   bool
	done      bool // a round has finished in this run
	expired   bool // the next round is due at once
}

// expire triggers another round, even if one is in progress.
func (k *warningCache) expire() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.expired = true
}

// handlePromotion drops the former mirror's warnings about its partner's settings, and triggers another round.
func (k *warningCache) handlePromotion() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.expired = true
	k.list = slices.DeleteFunc(k.list, func(w engine.Warning) bool { return drift.EndsWithRestart(w.Code) })
}

// cachedWarnings returns the latest warnings of run r without blocking. If they are stale, it starts another
// round of checks in the background.
func (e *Engine) cachedWarnings(ctx context.Context, r *postmaster.Run) []engine.Warning {
	k := &e.warnings
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.run != r.ID {
		k.run, k.list, k.checkedAt, k.done = r.ID, nil, time.Time{}, false
	}
	due := k.expired || clock.Since(k.checkedAt) >= warningsInterval
	if !k.running && due && e.goCheck(func() { e.collectWarnings(ctx, r) }) {
		k.running, k.expired, k.began = true, false, clock.Now()
	}
	// Only a hanging disk outlasts the round's deadline.
	if k.running && clock.Since(k.began) > warningsTimeout+time.Second {
		return append(slices.Clone(k.list), engine.Warning{
			Code: checks.CodeCheckFailed, Severity: engine.SeverityWarning, NotReady: true,
			Text:   fmt.Sprintf("the checks for warnings have not finished for more than %v", warningsTimeout),
			Remedy: "check whether the database or its disks hang",
		})
	}
	if !k.done { // A critical warning may be about to appear.
		return []engine.Warning{{
			Code: "checks_pending", Severity: engine.SeverityNotice, NotReady: true, BlocksSwitchover: true,
			Text: "the first checks for warnings are still running",
		}}
	}
	return slices.Clone(k.list)
}

// collectWarnings runs every source in the background, and outlives the Observe call that started it.
func (e *Engine) collectWarnings(ctx context.Context, r *postmaster.Run) {
	ctx, cancel := e.runContext(ctx, r, warningsTimeout)
	defer cancel()
	ask := e.warningConn.Bind(r)
	var all []engine.Warning
	for _, source := range e.warningSources() {
		all = append(all, source(ctx, r, ask)...)
	}
	k := &e.warnings
	k.mu.Lock()
	defer k.mu.Unlock()
	k.running = false
	if k.run == r.ID {
		k.list, k.checkedAt, k.done = all, clock.Now(), true
	}
}
