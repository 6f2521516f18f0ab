//go:build linux

package postgres

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/drift"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// warningsInterval is the maximum age of warnings. Their causes develop over minutes.
	warningsInterval = 5 * time.Second
	// warningsTimeout bounds one round of checks. The health probes detect an unresponsive server.
	warningsTimeout = 10 * time.Second
	// commitCheckMaxAge is how long a check without findings stays valid. It outlasts the time to leave a sick disk.
	commitCheckMaxAge = 2 * time.Minute
)

// warningSource returns what an operator should fix although the instance works. It may be slow.
type warningSource func(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) []engine.Warning

// warningSources returns the sources in the order in which they run.
func (e *Engine) warningSources() []warningSource {
	return []warningSource{
		// First, because a new primary waits for it.
		requiredForReadiness(e.checkedSource("whether commits wait for the mirror", e.checkCommits)),
		e.diskWarnings,
		e.inst.EnvironmentWarnings,
		e.checkedSource("other receivers with the mirror's name", e.duplicateWarnings),
		e.checkedSource("the number of connections", checks.ConnectionWarnings),
		e.checkedSource("the configuration", e.configurationWarnings),
		e.checkedSource("the replication password", e.inst.ReadPasswordVerifier),
		e.checkedSource("unlogged tables", e.unloggedWarnings),
		e.checkedSource("the mirror's slot", e.slotWarnings),
		e.checkedSource("other replication slots", e.foreignSlotWarnings),
		e.checkedSource("saved data directories", e.discardedWarning),
		e.checkedSource("the adopted server's settings", e.checker.AdoptionWarnings),
		e.checkedSource("listen addresses and sockets", e.checker.ListenerWarnings),
		e.checkedSource("updated binaries", checks.UpdateWarnings),
		e.checkedSource("logical slots", checks.LogicalChecker{Instance: e.inst, IsReplica: e.replicas.IsReplica()}.Warnings),
		e.checkedSource("how the hosts differ", e.drift.DifferenceWarnings),
		e.checkedSource("WAL archiving", e.checker.ArchiveWarning),
		e.checkedSource("backup_slots", e.copyBackupSlots),
		e.checkedSource("whether the server could restart", e.restartWarnings),
		e.checkedSource("preloaded libraries", e.preloadWarnings),
		e.checkedSource("whether a rewind or clone would work", e.rejoinWarnings),
		e.watchLogSettings,
		e.watchArchive,
	}
}

// dropRestartWarnings drops a former mirror's warnings about its partner's settings.
func dropRestartWarnings(list []engine.Warning) []engine.Warning {
	return slices.DeleteFunc(slices.Clone(list), func(w engine.Warning) bool { return drift.EndsWithRestart(w.Code) })
}

// cachedWarnings returns the latest warnings of run r without blocking, and starts the next round if it is due.
func (e *Engine) cachedWarnings(ctx context.Context, r *postmaster.Run, state *engine.State) []engine.Warning {
	list, status := e.warnings.Latest(ctx, background.Check[[]engine.Warning]{
		Subject: r.ID, Interval: warningsInterval, Timeout: warningsTimeout, StaleTimeout: warningsTimeout + time.Second,
		Start: e.checkStarter(r.Gone), Run: func(ctx context.Context) []engine.Warning { return e.collectWarnings(ctx, r) },
	})
	switch status {
	case background.Current:
	case background.Stale: // Only a hanging disk outlasts the round's deadline.
		list = append(slices.Clone(list), warning.CheckFailed.If(true).With(
			fmt.Sprintf("the checks for warnings have not finished for more than %v", engine.ScaleTimeout(ctx, warningsTimeout)),
			"check whether the database or its disks hang"))
	case background.Pending: // A critical warning may be about to appear.
		list = []engine.Warning{warning.ChecksPending.With("the first checks for warnings are still running", "")}
	}
	if state.Role != engine.RolePrimary {
		return slices.Clone(list)
	}
	commits := slices.Concat(e.commitCheck.Load().listWarnings(r.ID, clock.Now()), e.subscriptionWarnings(ctx, r, state))
	return slices.Concat(list, slices.Compact(commits)) // Both may be unchecked.
}

// collectWarnings runs every source.
func (e *Engine) collectWarnings(ctx context.Context, r *postmaster.Run) (all []engine.Warning) {
	ask := e.warningConn.Bind(r)
	for _, source := range e.warningSources() {
		all = append(all, source(ctx, r, ask)...)
	}
	return all
}

// commitCheck is a primary's last successful check of whether all commits wait for the mirror.
type commitCheck struct {
	run      string
	began    time.Time
	warnings []engine.Warning
}

// checkCommits skips a standby, whose catalog lacks what it has yet to replay, and so proves nothing.
func (e *Engine) checkCommits(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) ([]engine.Warning, error) {
	began := clock.Now()
	rows, err := ask(ctx, "select pg_is_in_recovery()")
	if err != nil || rows[0].Bool(0) {
		return nil, err
	}
	found, err := e.checker.DurabilityWarnings(ctx, r, ask)
	if err == nil {
		e.commitCheck.Store(&commitCheck{r.ID, began, found})
	}
	return nil, err
}

// listWarnings returns the check's findings, which stand until the next one. Only a recent check may return none.
func (c *commitCheck) listWarnings(run string, now time.Time) []engine.Warning {
	if c != nil && c.run == run && (len(c.warnings) > 0 || now.Sub(c.began) <= commitCheckMaxAge) {
		return c.warnings
	}
	return []engine.Warning{commitsUnchecked()}
}

func commitsUnchecked() engine.Warning {
	return warning.CommitsUnchecked.With("the agent has no recent check of whether all commits wait for the mirror", "")
}
