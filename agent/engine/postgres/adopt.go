//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// A server that is already running when it joins a pair is adopted without a restart. The agent controls it through
// witness/adopted.conf, which rest.conf includes last, so that it overrides the server's own configuration.
//
// A setting that releases commits must not outlive the run (rule R10). rest.conf therefore includes the file through
// /proc/PID/cwd, which is the data directory only while that postmaster lives. Any later start, even without an agent
// or after a reboot, does not find the file and holds all commits.
//
// A later postmaster may reuse the PID, which is unlikely on a host but likely in a container. It reads the file, but
// still starts as a standby, so commits are released only if it is promoted manually before an agent sees it. The agent
// also identifies a run by its start time, and removes the file of another run.

// restTextNow returns the current content of rest.conf, which includes adopted.conf during an adopted run.
func (e *Engine) restTextNow() string {
	r := e.adoptedRun()
	if r == nil {
		return pgconf.RestText()
	}
	return pgconf.RestText() + "include_if_exists " + pgconf.Quote(r.AdoptedPath()) +
		" # for as long as this process lives: the agent adopted it as it ran\n"
}

// adoptedRun returns the adopted server if it is running and not being stopped, or nil.
func (e *Engine) adoptedRun() *postmaster.Run {
	e.mu.Lock()
	r := e.current
	e.mu.Unlock()
	if r == nil || !r.Adopted.Load() || r.Asked.Load() || !r.Alive() {
		return nil
	}
	return r
}

// forgetAdopted removes the adopted.conf of a finished run, and its include line, in case no start does so soon. It may
// run late and must not remove the file of a newly adopted run, so it locks gating exclusively, which excludes
// beginAdopted. The caller must hold neither gating nor adopting, which LetGo locks in that order.
func (e *Engine) forgetAdopted() {
	e.gating.Lock()
	defer e.gating.Unlock()
	if e.adoptedRun() != nil {
		return
	}
	files, err := dbuser.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return // The directory was moved or deleted, so the file has no effect.
	}
	defer files.Close()
	if err := e.dropAdopted(files); err != nil {
		e.log.Warn("could not remove the settings of an exited server; no later start reads them", slog.Any("error", err))
	}
}

func (e *Engine) dropAdopted(files *dbuser.Files) error {
	if !files.Has(postmaster.AdoptedFile) {
		return nil
	}
	if files.Has(pgconf.RestFile) {
		if err := files.Ensure(pgconf.RestFile, []byte(e.restTextNow())); err != nil {
			return err
		}
	}
	return errors.Join(files.Remove(postmaster.AdoptedFile+filesys.SpareSuffix), files.Remove(postmaster.AdoptedFile))
}

// adoptOrStart returns the server to promote: a running primary if it can be adopted, otherwise one that the agent
// started.
func (e *Engine) adoptOrStart(ctx context.Context) (*postmaster.Run, error) {
	r, err := e.currentRun()
	// The agent's own mirror must be promoted even if its restart gate is damaged.
	if ours := r != nil && r.Governed() && filesys.Exists(e.inst.Path(pgconf.StandbySignal)); err == nil && !ours {
		err = checks.CheckTakeover(e.inst)
	}
	if err != nil {
		return nil, err
	}
	if r != nil && r.Adopted.Load() {
		// A reload requested by this agent or an earlier one may not have happened yet.
		if err := e.awaitAdopted(ctx, r); err != nil {
			return nil, fmt.Errorf("resume adopting the running primary: %w", err)
		}
	}
	if r != nil && r.Governed() && e.acceptsConnections(r) {
		return r, nil
	}
	if r == nil || r.Governed() {
		return e.ensureRunning(ctx)
	}
	recovering, err := e.actionConn.InRecovery(ctx, r)
	if err != nil || recovering {
		return e.ensureRunning(ctx) // Started outside the agent, and has no writers.
	}
	unfit, err := e.adoptPrimary(ctx, r)
	if err != nil {
		return nil, fmt.Errorf("adopt the running primary, which keeps running unchanged: %w", err)
	}
	if unfit == "" {
		return r, nil
	}
	e.log.WarnContext(ctx, "cannot adopt the running primary without a restart; restarting it",
		slog.String("run", r.ID), slog.String("why", unfit))
	return e.ensureRunning(ctx)
}

// adoptPrimary takes control of a primary that was started outside the agent. unfit explains why a restart is needed;
// an error means that a restart would not help. After an error the server treats commits as before, and the next call
// resumes the adoption.
func (e *Engine) adoptPrimary(ctx context.Context, r *postmaster.Run) (unfit string, err error) {
	began := clock.Now()
	unfit, err = e.checker.FitToAdopt(ctx, e.actionConn.Bind(r))
	if err != nil || unfit != "" {
		return unfit, err
	}
	held, err := e.standbyNames(ctx, r)
	if err != nil {
		return "", err
	}
	err = e.adoptFiles(ctx, r, held)
	if errors.Is(err, errHidden) {
		return err.Error(), nil
	}
	if err != nil {
		return "", err
	}
	e.log.InfoContext(ctx, "adopted the running primary without a restart; sessions stay connected",
		slog.String("run", r.ID),
		slog.String("synchronous_standby_names_until_now", held),
		slog.Duration("took", clock.Since(began).Round(logPrecision)))
	return "", nil
}

// adoptStandby takes control of a running standby that no agent has managed before, and detaches it from its primary.
// If it leaves the server alone, ensureRunning restarts it. After an error, the next call resumes the adoption.
func (f *follower) adoptStandby(ctx context.Context, up *sqlconn.Upstream) error {
	r, err := f.currentRun()
	if err != nil || r == nil || r.Managed || (!r.Adopted.Load() && !f.inst.IsUnmanagedStandby()) {
		return err
	}
	ask := f.actionConn.Bind(r)
	rows, err := ask(ctx, "select current_setting('primary_slot_name') where pg_is_in_recovery()")
	switch {
	case errors.Is(err, sqlconn.ErrNotReady) && !r.Adopted.Load():
		return nil
	case err != nil || len(rows) == 0:
		return err
	case r.Adopted.Load() && rows[0].Text(0) == f.receiver:
		return nil // Only a finished adoption attaches it.
	case !r.Adopted.Load():
		if err := f.beginAdoptedStandby(ctx, r, up); err != nil || !r.Adopted.Load() {
			return err
		}
	}
	bound := func(sql string, args ...string) ([]sqlconn.Row, error) { return ask(ctx, sql, args...) }
	if err := errors.Join(f.awaitAdopted(ctx, r), f.resetRecovery(ctx, r, bound)); err != nil {
		return fmt.Errorf("adopt the running standby: %w", err)
	}
	if err := f.stopReceiver(ctx, r); err != nil {
		return err
	}
	// verifyFirstHold relies on the checkpointer having loaded the new settings, which it does before it takes a request.
	if _, err := ask(ctx, "checkpoint"); err != nil {
		return fmt.Errorf("write a restartpoint: %w", err)
	}
	f.log.InfoContext(ctx, "adopted the running standby without a restart", slog.String("run", r.ID))
	return nil
}

// beginAdoptedStandby marks run r as adopted, unless it needs a restart.
func (f *follower) beginAdoptedStandby(ctx context.Context, r *postmaster.Run, up *sqlconn.Upstream) error {
	if err := checks.AwaitPrimaryAdoption(ctx, up); err != nil || f.applyDelay > 0 {
		return err
	}
	unfit, err := f.checker.FitToAdoptStandby(ctx, f.actionConn.Bind(r))
	if err == nil && unfit == "" {
		err = f.adoptFiles(ctx, r, pgconf.HeldForNobody)
	}
	if r.Adopted.Load() || ctx.Err() != nil {
		return err
	}
	f.log.WarnContext(ctx, "cannot adopt the running standby without a restart",
		slog.String("why", unfit), slog.Any("error", err))
	return nil
}

// adoptFiles writes the restart gate and adopted.conf, verifies that they take precedence, and then reloads. Commits
// behave as before until they are held for the mirror. A failure before the reload undoes everything.
func (e *Engine) adoptFiles(ctx context.Context, r *postmaster.Run, held string) error {
	if err := e.cacheAdoptedSettings(ctx, r); err != nil {
		return err
	}
	err := e.tryGate(ctx, r, func() error {
		if err := e.beginAdopted(r, held); err != nil {
			return err
		}
		return e.gateForCommits(ctx)
	})
	if err != nil {
		return err
	}
	if _, err := e.writeSlotLimit(ctx, r, e.actionConn.Bind(r)); err != nil { // The warning checks try again.
		e.log.WarnContext(ctx, "could not adjust max_slot_wal_keep_size to the free space", slog.Any("error", err))
	}
	return e.awaitAdopted(ctx, r)
}

// beginAdopted writes the synchronous_standby_names of run r and marks the run as adopted.
func (e *Engine) beginAdopted(r *postmaster.Run, held string) error {
	e.gating.RLock()
	defer e.gating.RUnlock()
	err := e.writeAdopted(r, pgconf.RunSettings{Commits: held})
	r.Adopted.Store(err == nil)
	return err
}

// awaitAdopted waits until an adopted server has loaded the agent's settings, and reloads it if needed.
func (e *Engine) awaitAdopted(ctx context.Context, r *postmaster.Run) error {
	ctx, cancel := context.WithTimeoutCause(ctx, adoptTimeout, sqlconn.ErrNotTaken)
	defer cancel()
	for reloaded := false; ; {
		rows, err := e.actionConn.Query(ctx, r, `select count(*) from pg_settings where
			name = 'synchronous_standby_names' and sourcefile = $1 or
			name = 'restart_after_crash' and setting = 'off'`, r.AdoptedPath())
		if ctx.Err() != nil {
			return fmt.Errorf("reload with the agent's settings: %w", context.Cause(ctx))
		}
		if err != nil {
			return err
		}
		if rows[0].Text(0) == "2" {
			return nil
		}
		if !reloaded {
			if err := e.gateForCommits(ctx); err != nil {
				return err
			}
			if err := r.Send(unix.SIGHUP); err != nil {
				return err
			}
			reloaded = true
		}
		if err := postmaster.Pause(ctx); err != nil {
			return fmt.Errorf("reload with the agent's settings: %w", err)
		}
	}
}

// cacheAdoptedSettings computes, once per run, the settings that writeAdopted adds.
func (e *Engine) cacheAdoptedSettings(ctx context.Context, r *postmaster.Run) (err error) {
	if r.Kept == nil {
		r.Kept, err = e.checker.AdoptedSettings(ctx, r, e.actionConn.Bind(r))
	}
	return err
}

// writeAdopted writes the settings for the adopted run's next reload. It adds those of the agent's defaults
// and configured "settings" that need no restart (cacheAdoptedSettings).
func (e *Engine) writeAdopted(r *postmaster.Run, s pgconf.RunSettings) error {
	files, err := dbuser.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	if err := files.Mkdir(pgconf.AgentDir); err != nil {
		return err
	}
	text := r.RunNote() + "# Written by witness-agent for this run of the server, and read by no other.\n" +
		pgconf.IncludeSlots + pgconf.Format(slices.Concat(r.Kept, pgconf.RecoverySettings(), s.Logical, s.Pairs()))
	e.known.runFile.Lock()
	defer e.known.runFile.Unlock()
	return files.Write(postmaster.AdoptedFile, []byte(text), 0o600, false)
}

// checkAdopted verifies in pg_file_settings that the agent's settings take precedence, and that all commits would be
// held without adopted.conf.
func (e *Engine) checkAdopted(ctx context.Context, r *postmaster.Run) error {
	rows, err := e.actionConn.Query(ctx, r, `select sourcefile, setting, coalesce((select setting from pg_file_settings
			where name = 'restart_after_crash' order by seqno desc limit 1), '')
		from pg_file_settings where name = 'synchronous_standby_names' order by seqno desc limit 2`)
	if err != nil {
		return err
	}
	switch {
	case len(rows) > 0 && rows[0].Text(1) == pgconf.HeldForNobody &&
		filesys.SameFile(rows[0].Text(0), e.inst.Path(pgconf.RestFile)):
		return fmt.Errorf("%w: %s", errHidden, r.AdoptedPath())
	case len(rows) == 0 || rows[0].Text(0) != r.AdoptedPath():
		where := "nowhere"
		if len(rows) > 0 {
			where = rows[0].Text(0)
		}
		return fmt.Errorf("%w: synchronous_standby_names, which the agent must control, is set last in %s; remove it "+
			"there, and keep the agent's include the last line of %s", errGateOpen, where, e.inst.AdminFile())
	case len(rows) < 2 || rows[1].Text(1) != pgconf.HeldForNobody:
		return fmt.Errorf("%w: a start without the agent would acknowledge commits alone; keep the agent's include the "+
			"last line of %s", errGateOpen, e.inst.AdminFile())
	case rows[0].Text(2) != "off":
		return fmt.Errorf("%w: restart_after_crash, which the agent must control, is set after the agent's include; "+
			"remove that setting, and keep the agent's include the last line of %s", errGateOpen, e.inst.AdminFile())
	}
	return nil
}

// errHidden means that the server cannot see adopted.conf. A server that the agent starts does not need that file.
var errHidden = errors.New("the server cannot read the agent's settings for this run")

// adoptTimeout is how long a server may take to read its configuration again.
const adoptTimeout = 5 * time.Second

// checkRestartable verifies, before the agent stops a server that it did not start, that the server can start again,
// and that a primary can be promoted again. On failure the changes are undone, because a leftover gate would block all
// commits after the next reload.
func (e *Engine) checkRestartable(ctx context.Context, r *postmaster.Run) error {
	dir, err := e.inst.PlainValue(ctx, "data_directory")
	if err != nil {
		return err
	}
	if !filesys.SameFile(dir, e.cfg.DataDir) {
		return fmt.Errorf("%s sets data_directory = %s, but the agent's data_dir is %s; make them the same",
			e.inst.AdminFile(), dir, e.cfg.DataDir)
	}
	return e.tryGate(ctx, r, func() error {
		if err := e.ensureGate(); err != nil {
			return err
		}
		if recovering, err := e.actionConn.InRecovery(ctx, r); err == nil && recovering {
			return nil // It has no writers, and is still useful as a standby.
		}
		return e.checkRest(ctx)
	})
}
