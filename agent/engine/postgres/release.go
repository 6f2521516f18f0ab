//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
)

// newReleasePlan lists the steps of ReleaseCommits. No other host may serve while commits are released, so the rest of
// the restart gate can wait; HoldCommits requires it again.
func (e *Engine) newReleasePlan() *plan {
	return supervisor.NewPlan(supervisor.Release,
		supervisor.Required("standby_signal", e.checkStandbySignal, e.ensureStandbySignal),
		supervisor.Required("reload_settings", e.checkReload, e.reloadReleased),
		supervisor.Required("wake_commits", e.checkFunctions("pg_cancel_backend(integer)"), e.wakeCommits),
		supervisor.Deferred("restart_gate", e.repairGate),
	)
}

// ReleaseCommits lets the primary acknowledge commits without the mirror, including those already waiting.
func (e *Engine) ReleaseCommits(ctx context.Context) error {
	return e.runExclusive(ctx, "release commits", func(ctx context.Context) error {
		r, err := e.governedPrimary(ctx)
		if err != nil {
			return err
		}
		a := &attempt{run: r}
		if err := e.runRelease(ctx, a); err != nil {
			return err
		}
		e.startDeferred(ctx, &e.afterRelease, e.releasePlan, a)
		return nil
	})
}

// runRelease runs the required steps of ReleaseCommits.
func (e *Engine) runRelease(ctx context.Context, a *attempt) error {
	e.mu.Lock()
	e.proof = holdProof{}
	e.mu.Unlock()
	e.forgetHeld(ctx)
	return e.releasePlan.Run(ctx, a)
}

// reloadReleased changes the setting. A server that refuses the login still gets the file and the signal: nothing
// depends on seeing the result, because no other host may serve when commits are released.
func (e *Engine) reloadReleased(ctx context.Context, a *attempt) error {
	err := e.applySettings(ctx, a.run, pgconf.RunSettings{Commits: pgconf.NotHeld})
	if errors.Is(err, sqlconn.ErrRefused) {
		a.unverified = true
		return e.releaseUnverified(ctx, a.run, err)
	}
	return err
}

// releaseUnverified releases commits on a server that rejects the agent's login.
func (e *Engine) releaseUnverified(ctx context.Context, r *postmaster.Run, refused error) error {
	var err error
	if r.Adopted.Load() {
		err = e.releaseAdopted()
	} else {
		err = e.writeRunFile(pgconf.RunSettings{Commits: pgconf.NotHeld, Logical: checks.LogicalReleased(e.inst)})
		if _, invalid := e.plainCommits(ctx); err == nil && errors.Is(invalid, errCannotStart) && e.validSettings(r) != "" {
			err = e.freezeRunFile(ctx, r)
		}
	}
	if err == nil {
		err = r.Send(unix.SIGHUP)
	}
	if err != nil {
		return err
	}
	e.log.WarnContext(ctx, "commits are released, but that could not be verified", slog.Any("error", refused))
	return nil
}

// releaseAdopted appends to adopted.conf, because the other settings would need a query.
func (e *Engine) releaseAdopted() error {
	files, err := dbuser.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	text, err := files.Root.ReadFile(postmaster.AdoptedFile)
	if err != nil {
		return fmt.Errorf("read the settings of the adopted server: %w", err)
	}
	text = append(text, pgconf.Format([]pgconf.Setting{{Name: "synchronous_standby_names", Value: pgconf.NotHeld}})...)
	text = append(text, pgconf.Format(checks.LogicalReleased(e.inst))...)
	return files.Write(postmaster.AdoptedFile, text, 0o600, false)
}

const (
	// cancelWaitsDelay is how long the checkpointer gets to release waiting commits.
	cancelWaitsDelay = 25 * time.Millisecond
	// cancelWaitsInterval bounds a commit's wait until the checkpointer has reloaded.
	cancelWaitsInterval = 5 * time.Millisecond
)

// wakeCommits returns once the server releases commits itself. The checkpointer does that, but reloads only between the
// writes of a spread checkpoint, not during an immediate checkpoint or an fsync. Until then the engine cancels each
// wait. The client gets a successful commit and a warning that it may not be replicated.
//
// synchronous_commit = local would save those milliseconds but is unsafe: a session reloads only between statements, so
// a long procedure would keep committing asynchronously after commits are held again.
func (e *Engine) wakeCommits(ctx context.Context, a *attempt) error {
	if a.unverified {
		return nil
	}
	r := a.run
	// Not earlier: the new session would delay the reload that clients are waiting for.
	coming := e.openProbe(ctx, r, dialProbeAwayFromSlots)
	defer coming.close(ctx)
	var done <-chan error // of the probe's commit, once it has connected
	connected := coming.done
	probePID := uint32(0)
	pause := time.NewTimer(cancelWaitsDelay)
	defer pause.Stop()
	var canceledIDs []string
	for cancelled := 0; ; {
		select {
		case <-connected:
			p, err := coming.await()
			if errors.Is(err, sqlconn.ErrRefused) {
				e.log.WarnContext(ctx, "commits are released, but no probe commit could verify it", slog.Any("error", err))
				return nil // An existing connection has seen the new setting.
			}
			if err != nil {
				return err
			}
			connected = nil
			done = p.commit(ctx)
			probePID = p.conn.PID()
			continue
		case err := <-done:
			coming.probe.done = nil
			if cancelled > 0 {
				e.log.InfoContext(ctx, "the checkpointer was busy; waiting commits were released individually",
					slog.Int("commits", cancelled))
			}
			return err
		case <-ctx.Done():
			return fmt.Errorf("wait until the server releases commits: %w", context.Cause(ctx))
		case <-pause.C:
		}
		waiting, n, err := e.cancelWaits(ctx, r, probePID, canceledIDs)
		if err != nil {
			return fmt.Errorf("release waiting commits: %w", err)
		}
		canceledIDs = waiting
		cancelled = cancelled + n
		pause.Reset(cancelWaitsInterval)
	}
}

// cancelWaits cancels the waits that were not canceled before, and returns all waiting commits. A second cancel could
// hit the client's next statement.
func (e *Engine) cancelWaits(
	ctx context.Context, r *postmaster.Run, probePID uint32, canceledIDs []string,
) (waiting []string, n int, err error) {
	// Always finish: otherwise the caller could hold commits again while this statement still releases some.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	// Skip the probe: its return shows that the checkpointer has reloaded. Avoid pg_stat_activity, which reads catalogs
	// that a waiting commit may have locked.
	const sql = `select id, case when id <> all (string_to_array($2, ',')) then pg_cancel_backend(pid) end
		from (select pid, concat(pid, ' ', backend_xid) as id from pg_stat_get_activity(null)
			where wait_event = 'SyncRep' and pid <> $1
				and current_setting('synchronous_standby_names') = '' offset 0) w`
	rows, err := e.actionConn.Query(ctx, r, sql, strconv.Itoa(int(probePID)), strings.Join(canceledIDs, ","))
	for _, row := range rows {
		waiting = append(waiting, row.Text(0))
		if row.Bool(1) {
			n++
		}
	}
	return waiting, n, err
}
