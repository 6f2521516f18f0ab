//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/archive"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// newPromotePlan lists the steps of Promote, which are the same from every state: promote a standby that holds
// all commits, restore standby.signal, verify that a commit waits, and only then hold commits for the peer. No
// commit can be acknowledged before that last step.
func (e *Engine) newPromotePlan() *plan {
	return supervisor.NewPlan(supervisor.Promote,
		supervisor.Required("start_server", e.checkStart, e.startForPromotion),
		supervisor.Required("hold_first_commit", e.checkFirstCommit,
			onStandby(unlessLocked(e.verifyFirstHold, e.reloadFirstHold))),
		supervisor.Required("replay_wal", e.checkReplay, onStandby(unlessLocked(e.checkMarks, e.checkMarksInFiles))),
		supervisor.Required("end_recovery", e.checkEndRecovery, onStandby(unlessLocked(e.endRecovery, e.signalPromotion))),
		// PostgreSQL removes the file when it ends recovery.
		supervisor.Required("standby_signal",
			func(context.Context, *attempt) error { return e.checkNewStandbySignal() }, e.ensureStandbySignal),
		supervisor.Required("hold_commits", e.checkReload, e.holdAfterPromotion),

		// These can wait for the disk, so they must not take the connection that releases commits. The mirror may have
		// been replaced by the time they are retried. Until the slot exists, wal_keep_size retains the mirror's WAL.
		supervisor.Deferred("create_slot", func(ctx context.Context, a *attempt) error {
			return e.retainWAL(ctx, e.warningConn.Bind(a.run), e.currentReceiver())
		}),
		supervisor.Deferred("timeline_history", func(ctx context.Context, a *attempt) error {
			return archive.FillSkipped(ctx, e.inst, e.warningConn.Bind(a.run))
		}),
		supervisor.Deferred("replica_slots", func(ctx context.Context, a *attempt) error {
			e.replicas.PreparePrimary(ctx, a.run, e.warningConn.Bind(a.run))
			return nil
		}),
		supervisor.Deferred("drop_former_slots", func(ctx context.Context, a *attempt) error {
			return e.dropFormerSlots(ctx, e.warningConn.Bind(a.run), e.currentReceiver())
		}),
		supervisor.Deferred("restart_gate", e.repairGate),
		supervisor.Deferred("reserve_space", func(_ context.Context, a *attempt) error { return e.reserveSpare(a.run) }),
		supervisor.Deferred("end_first_start", e.endFirstStart),
	)
}

// Promote makes the instance the primary.
func (e *Engine) Promote(ctx context.Context, peer engine.Peer) error {
	a := &attempt{peer: peer, receiver: e.setReceiver(peer), stopTerminating: func() {}}
	e.promoting.Add(1)
	defer e.promoting.Add(-1)
	e.stopCopyCheck()
	return e.runExclusive(ctx, "promote", func(ctx context.Context) error {
		began := clock.Now()
		e.applyDelay = 0
		e.incident = incident{}
		err := e.promotePlan.Run(ctx, a)
		a.stopTerminating()
		if err != nil {
			return err
		}
		e.log.InfoContext(ctx, "promoted", slog.String("run", a.run.ID), slog.Bool("was_primary", !a.wasStandby),
			slog.Duration("took", clock.Since(began).Round(logPrecision)))
		if a.wasStandby && peer.Alone {
			e.checkPause.Begin() // Clients wait until ReleaseCommits.
		}
		e.startSettings.RecordSuccess(e.log)
		e.warnings.Amend(dropRestartWarnings)
		e.startDeferred(ctx, &e.afterPromote, e.promotePlan, a)
		return nil
	})
}

// onStandby wraps an action so that it is skipped if the server is already a primary.
func onStandby(action supervisor.Func[*attempt]) supervisor.Func[*attempt] {
	return func(ctx context.Context, a *attempt) error {
		if !a.wasStandby {
			return nil
		}
		return action(ctx, a)
	}
}

// startForPromotion finds, adopts or starts the server. From here on, sessions that hold up its replay are terminated.
func (e *Engine) startForPromotion(ctx context.Context, a *attempt) (err error) {
	if err := e.inst.CheckUsable(); err != nil {
		return err
	}
	if err := e.checkSystemID(ctx, a); err != nil {
		return err
	}
	a.run, err = e.adoptOrStartKeepingRows(ctx, a.peer)
	if err != nil {
		return err
	}
	if err := unlessLocked(e.queryRole, e.readRoleFromFiles)(ctx, a); err != nil {
		return err
	}
	if a.wasStandby {
		e.checkPause.Begin()
		a.stopTerminating = e.watchBlockers(ctx, a.run)
	}
	// The next reload would let ALTER SYSTEM's value acknowledge commits that the mirror does not have.
	return e.checkAutoConf()
}

func (e *Engine) queryRole(ctx context.Context, a *attempt) (err error) {
	a.wasStandby, err = e.actionConn.InRecovery(ctx, a.run)
	return err
}

func (e *Engine) checkStart(ctx context.Context, a *attempt) error {
	if err := e.inst.CheckUsable(); err != nil || a.run.Governed() {
		return err
	}
	return e.checkRestart(ctx, a) // A standby started outside the agent is restarted.
}

// checkRestart fails if the server's configuration would keep it from starting again.
func (e *Engine) checkRestart(ctx context.Context, a *attempt) error {
	if _, err := e.plainCommits(ctx); err != nil {
		return supervisor.WithRemedy(err, "correct the configuration")
	}
	rows, err := a.ask(ctx, `select current_setting('hba_file'), line_number, error from pg_hba_file_rules()
		where type is null order by line_number limit 1`)
	if err == nil && len(rows) > 0 {
		err = fmt.Errorf("%w: %s, line %s: %s", errCannotStart, rows[0].Text(0), rows[0].Text(1), rows[0].Text(2))
	} else if refusal, ok := errors.AsType[*pgconn.PgError](err); ok && refusal.Severity == "ERROR" {
		err = fmt.Errorf("%w: %w", errCannotStart, err) // The server cannot read the file.
	}
	return supervisor.WithRemedy(err, "correct pg_hba.conf")
}

// checkReplay fails if the standby is behind its high-water mark, or if sessions that block replay could not be
// terminated. Observe tracks replay progress, which needs more than one sample.
func (e *Engine) checkReplay(ctx context.Context, a *attempt) error {
	if why := e.behindHighWater(e.walEnd.Last(a.run.ID)); why != "" {
		return errors.New(why)
	}
	return e.checkFunctions("pg_terminate_backend(integer,bigint) pg_lock_status()")(ctx, a)
}

// holdAfterPromotion holds commits for the mirror. A failed verification does not fail the promotion, because the
// primary cannot acknowledge commits alone. The mirror then does not count as attached, and a warning explains
// why.
func (e *Engine) holdAfterPromotion(ctx context.Context, a *attempt) error {
	if a.wasStandby && a.peer.Alone {
		return nil // The server has held all commits since its start. ReleaseCommits or HoldCommits comes next.
	}
	if a.peer.KeepReleased && !a.wasStandby {
		return e.runRelease(ctx, &attempt{run: a.run})
	}
	err := e.holdForReceiver(ctx, a.run, a.receiver)
	harmless := errors.Is(err, errDuplicateReceiver)
	if harmless && a.peer.Alone { // Commits may have been released, and those of a strict pair must wait.
		if err := e.holdForNobody(ctx, a.run); err != nil {
			return err
		}
	}
	if errors.Is(err, sqlconn.ErrUnloadable) {
		held, _ := e.standbyNames(ctx, a.run)
		harmless = held == pgconf.HeldFor(a.receiver) // The agent was restarted, and the server holds commits as before.
	}
	if harmless {
		e.log.ErrorContext(ctx, "commits not proven to wait for the mirror", slog.Any("error", err))
		return nil
	}
	return err
}

// endRecovery promotes a standby to a primary that holds all commits. PostgreSQL first replays all received WAL.
func (e *Engine) endRecovery(ctx context.Context, a *attempt) error {
	r := a.run
	err := e.reserveTimeline(ctx, a, func() (uint64, error) {
		rows, err := e.actionConn.Query(ctx, r, "select timeline_id from pg_control_checkpoint()")
		if err != nil {
			return 0, err
		}
		return strconv.ParseUint(rows[0].Text(0), 10, 32)
	})
	if err != nil {
		return err
	}
	if err := e.holdConsumers(ctx, r); err != nil {
		e.log.WarnContext(ctx, "logical consumers may not wait until commits are held or released", slog.Any("error", err))
	}
	// Until standby.signal is restored, a manual start would be a primary, but rest.conf holds its commits.
	//
	// Manually paused replay would notice the promotion up to a second late.
	const resume = "select pg_wal_replay_resume() where pg_is_wal_replay_paused()"
	if _, err := e.actionConn.Query(ctx, r, resume); err != nil {
		return fmt.Errorf("resume WAL replay: %w", err)
	}
	rows, err := e.actionConn.Query(ctx, r, `select pg_promote(false),
		(select pid from pg_stat_get_activity(null) where backend_type = 'walsummarizer')`)
	if err != nil {
		return fmt.Errorf("end recovery: %w", err)
	}
	if !rows[0].Bool(0) {
		return errors.New("end recovery: pg_promote could not signal the server; see the server log")
	}
	summarizer, noSummarizer := processOf(rows[0].Text(1))
	for {
		if noSummarizer == nil {
			// The end of recovery waits for the WAL summarizer, whose sleep grows while no WAL arrives. This sets its latch.
			_ = summarizer.Signal(unix.SIGUSR1) // It also wakes by itself.
		}
		recovering, err := e.actionConn.InRecovery(ctx, r)
		if err != nil {
			return fmt.Errorf("wait for the end of recovery: %w", err)
		}
		if !recovering {
			return nil
		}
		if err := postmaster.Pause(ctx); err != nil {
			return fmt.Errorf("wait for the end of recovery: %w", err)
		}
	}
}

// reserveTimeline fails only with sqlconn.ErrLocked. A timeline ID that is used twice is better than no primary.
func (e *Engine) reserveTimeline(ctx context.Context, a *attempt, readOwn func() (uint64, error)) error {
	err := e.archived.Reserve(ctx, readOwn, a.peer.UsedTimeline)
	if err == nil || errors.Is(err, sqlconn.ErrLocked) {
		return err
	}
	e.log.WarnContext(ctx, "another host or the archive may already use the new timeline ID", slog.Any("error", err))
	return nil
}

// holdConsumers makes the consumers of a standby's failover slots wait from the moment of its promotion, because the
// former primary may still take over again.
func (e *Engine) holdConsumers(ctx context.Context, r *postmaster.Run) error {
	if needed, err := checks.NeedsLogicalHold(ctx, e.inst, e.actionConn.Bind(r)); !needed {
		return err
	}
	return e.applySettings(ctx, r, pgconf.RunSettings{Commits: pgconf.HeldForNobody})
}

// verifyFirstHold verifies that a standby will hold its first commit as a primary. The checkpointer must have
// loaded the setting, because it publishes it to the backends. It does so before its first wait, so a checkpointer
// that is waiting or old enough has loaded it. A standby's setting does not change after its start.
func (e *Engine) verifyFirstHold(ctx context.Context, a *attempt) error {
	const sql = `select current_setting('synchronous_standby_names'), exists (
		select from pg_stat_get_activity(null) where backend_type = 'checkpointer'
		and (wait_event is not null or backend_start < clock_timestamp() - interval '2 seconds'))`
	ctx, cancel := context.WithTimeoutCause(ctx, engine.ScaleTimeout(ctx, 3*time.Second),
		errors.New("the checkpointer is not idle"))
	defer cancel()
	for {
		rows, err := e.actionConn.Query(ctx, a.run, sql)
		if err != nil {
			return err
		}
		if err := checkHeldForNobody(rows[0].Text(0)); err != nil {
			return err
		}
		if rows[0].Bool(1) {
			return nil
		}
		if err := postmaster.Pause(ctx); err != nil {
			return fmt.Errorf("verify that commits will be held: %w", err)
		}
	}
}

func (e *Engine) checkFirstCommit(ctx context.Context, a *attempt) error {
	rows, err := a.ask(ctx, "select current_setting('synchronous_standby_names') where pg_is_in_recovery()")
	if err != nil || len(rows) == 0 || !a.run.Governed() {
		return err
	}
	return checkHeldForNobody(rows[0].Text(0))
}

func checkHeldForNobody(held string) error {
	if held == pgconf.HeldForNobody {
		return nil
	}
	return fmt.Errorf("the standby runs with synchronous_standby_names = '%s', so its first commits as primary could "+
		"be acknowledged without a mirror; run ALTER SYSTEM RESET synchronous_standby_names and reload the server", held)
}
