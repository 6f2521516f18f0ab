//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
	"github.com/witnessd/witnessd/agent/internal/emergency"
)

// promotion is the state shared by the steps of one promotion.
type promotion struct {
	run *process.Run
	// serving is true if the server took writes already: it is adopted without disturbing its clients.
	serving bool
	// stopEvicting ends the termination of client sessions; nil if that has not begun.
	stopEvicting func()
}

func (p *promotion) endEviction() {
	if p.stopEvicting != nil {
		p.stopEvicting()
	}
}

// newPromotePlan returns the steps that make a primary from any state: apply the relay log, verify that commits wait
// for the mirror, and only then allow writes.
func (e *Engine) newPromotePlan() *emergency.Plan[*promotion] {
	type step = emergency.Func[*promotion]
	plain := func(f func(context.Context) error) step {
		return func(ctx context.Context, _ *promotion) error { return f(ctx) }
	}
	inSession := func(f sessionFunc) step {
		return func(ctx context.Context, _ *promotion) error { return e.withSession(ctx, f) }
	}
	return emergency.NewPlan(emergency.Promote,
		emergency.Required("data", e.checkData, e.checkData),
		emergency.Required("server", e.checkServer, e.findOrStart),
		emergency.Required("restart_gate", plain(e.checkGate), plain(e.closeGate)),
		emergency.Required("apply_relay_log", e.checkApply, e.applyReceived),
		emergency.Required("settings", e.checkTermSettings, e.beginTerm),
		emergency.Required("agent_tables", e.checkTables, e.ensureTables),
		emergency.Required("record_role", func(context.Context, *promotion) error { return e.checkNote() }, e.recordRole),
		emergency.Required("hold_commits", e.checkHold, e.holdOrWarn),
		emergency.Required("allow_writes", e.checkWrites, e.allowWrites),
		// The probe commit has synced all earlier transactions.
		emergency.Deferred("record_durable", plain(func(context.Context) error {
			return e.writeNote(func(n *note) { n.Boot = "" })
		})),
		emergency.Deferred("events", inSession(e.restoreEvents)),
		emergency.Deferred("forget_primary", inSession(func(ctx context.Context, s *session) error {
			if was, err := s.replica(ctx); err != nil || !was.configured {
				return err
			}
			return s.forgetReplica(ctx)
		})),
		emergency.Deferred("restore_limits", inSession(e.restoreLimits)),
		emergency.Deferred("replication_account", inSession(e.prepareAccount)),
		emergency.Deferred("option_file", plain(e.fillGate)),
	)
}

// Promote makes the instance the primary.
func (e *Engine) Promote(ctx context.Context, peer engine.Peer) error {
	e.named(peer)
	return e.turn.Call(ctx, "promote", func(ctx context.Context) error {
		began, p := now(), &promotion{}
		e.letGo.Store(false)
		e.afterPromote.stop(ctx)
		defer p.endEviction()
		if err := e.promotePlan.Run(ctx, p); err != nil {
			return err
		}
		e.log.InfoContext(ctx, "promoted", slog.String("run", p.run.ID), slog.Bool("was_primary", p.serving),
			slog.Duration("took", since(began)))
		e.finishPromotion(ctx, p.run)
		return nil
	})
}

// finishPromotion starts the deferred steps.
func (e *Engine) finishPromotion(ctx context.Context, r *process.Run) {
	e.afterPromote.start(ctx, e, r, func(ctx context.Context) { e.promotePlan.RunDeferred(ctx, &promotion{run: r}) })
}

func (e *Engine) checkData(context.Context, *promotion) error {
	if err := e.usable(); err != nil {
		return err
	}
	if why := e.mayLack(); why != "" {
		return errors.New(why)
	}
	return nil
}

func (e *Engine) checkServer(ctx context.Context, _ *promotion) error {
	if err := checkConnected(ctx, e.acting); err != nil {
		return err
	}
	lacks, err := e.lacks(ctx, e.checking)
	if err != nil || lacks == "" {
		return err
	}
	return emergency.WithRemedy(e.checkStartable(ctx), fixOptions)
}

func (e *Engine) findOrStart(ctx context.Context, p *promotion) (err error) {
	if err := e.prepareServing(ctx); err != nil {
		return err
	}
	if p.run, err = e.running(ctx, false); err != nil {
		return err
	}
	found, err := e.acting.one(ctx, "select "+closedColumn)
	p.serving = found["closed"] == "0"
	// A primary that was manually set to read_only keeps its sessions.
	if err == nil && !p.serving && e.readNote().Role != wasPrimary {
		p.stopEvicting = e.evictClients(ctx, p.run)
	}
	return err
}

// prepareServing creates the agent's tables and account in a writable server that has never been paired. It runs before
// any restart, so that a failure does not affect clients.
func (e *Engine) prepareServing(ctx context.Context) error {
	r, err := e.server()
	if err != nil || r == nil {
		return err
	}
	if err := e.awaitReady(ctx, r); err != nil {
		return err
	}
	found, err := e.acting.one(ctx, "select version() as version, @@global.rpl_semi_sync_master_enabled as held, "+
		closedColumn)
	if err == nil {
		err = checkVersion(found["version"])
	}
	if err != nil || found["closed"] == "1" || found["held"] == "1" {
		return err
	}
	if err := e.prepare(ctx); err != nil || e.readNote().Role != "" {
		return err
	}
	// The tables may be left from an earlier pair, with another password.
	return e.prepareAccount(ctx, e.acting)
}

func (e *Engine) checkApply(ctx context.Context, _ *promotion) error {
	if err := errors.Join(e.checkAllowed(ctx, tryApplier, tryKill), checkConnected(ctx, e.killing)); err != nil {
		return err
	}
	at, err := e.checking.replica(ctx)
	if err != nil || !at.configured {
		return err
	}
	if !at.applying && at.applyCode != 0 {
		return fmt.Errorf("the mirror has stopped applying transactions: %s", at.applyTrouble)
	}
	found, err := e.checking.one(ctx, "select @@global.relay_log_index as name, "+
		"@@global.encrypt_binlog as encrypted, "+localColumns)
	if err != nil {
		return err
	}
	if hasLocalTransactions(found) && e.readNote().Role == wasMirror {
		return emergency.WithRemedy(errors.New("the mirror has transactions of its own"),
			"the agent repairs or clones it; keep accounts with READ_ONLY ADMIN from writing there")
	}
	// A running applier needs no help. Otherwise the agent has to find the pending transactions in the files.
	if _, err := e.relayFilesIn(found["name"]); err != nil {
		return err
	}
	if found["encrypted"] == "1" && (!at.applying || at.delayed) {
		return fmt.Errorf("the applier is stopped or delayed, and with encrypt_binlog %w", errEncrypted)
	}
	return e.checkDirectory("the relay log", filepath.Dir(e.resolve(found["name"])))
}

func (e *Engine) applyReceived(ctx context.Context, p *promotion) error {
	if p.serving {
		return nil
	}
	return e.endReplica(ctx)
}

func (e *Engine) checkTermSettings(ctx context.Context, _ *promotion) error {
	if _, err := e.checking.drifted(ctx); err != nil {
		return err
	}
	return e.checkAllowed(ctx, tryServerID, trySyncLog, tryInnoDB, trySemiSync)
}

func (e *Engine) beginTerm(ctx context.Context, p *promotion) error {
	if !p.serving {
		// The server ID distinguishes this term's commits. Open sessions keep the ID that they started with.
		id := newServerID()
		if err := e.acting.do(ctx, "set global server_id = "+id+", session server_id = "+id,
			"set global rpl_semi_sync_slave_enabled = off"); err != nil {
			return err
		}
		e.writing.disconnect()
		if e.proving.db.Stats().InUse == 0 {
			if err := e.proving.do(ctx, "set session server_id = "+id); err != nil {
				return err
			}
		}
	}
	// This also undoes relaxDurability: the next commit syncs everything that the mirror applied.
	return e.govern(ctx, p.run)
}

// checkTables only reads: a promotion creates what is missing.
func (e *Engine) checkTables(ctx context.Context, _ *promotion) error {
	_, err := e.checking.hasTables(ctx)
	return err
}

func (e *Engine) ensureTables(ctx context.Context, p *promotion) error {
	if p.serving {
		// prepareServing has done it, unless commits are held and it would have waited for the mirror.
		return nil
	}
	return e.prepare(ctx)
}

// recordRole precedes the first commit: from then on a crash leaves transactions that may not have been acknowledged.
func (e *Engine) recordRole(_ context.Context, p *promotion) error {
	return e.writeNote(func(n *note) {
		switch {
		case p.serving:
		case n.Role != wasPrimary:
			n.Events = eventsAll
		case n.Events == "":
			n.Events = eventsScheduler
		}
		n.PromotedWith = cmp.Or(n.Filtered, n.SourceFilter, n.PromotedWith)
		n.Role, n.Filtered, n.SourceFilter = wasPrimary, "", ""
	})
}

func (e *Engine) checkHold(ctx context.Context, _ *promotion) error {
	if err := errors.Join(e.checkAllowed(ctx, trySemiSync), checkConnected(ctx, e.proving)); err != nil {
		return err
	}
	found, err := e.checking.one(ctx, `select @@global.innodb_read_only as innodb_read_only,
		@@global.innodb_force_recovery as innodb_force_recovery`)
	if err != nil {
		return err
	}
	for name, value := range found {
		if value != "0" {
			return emergency.WithRemedy(fmt.Errorf("%s = %s may keep InnoDB from committing", name, value),
				"remove the setting and restart the server")
		}
	}
	return errors.Join(e.checking.checkCommitDelay(ctx), e.checkDirectories(ctx))
}

// checkCommitDelay fails if a lone commit would wait for others to join it for a second or more.
func (s *session) checkCommitDelay(ctx context.Context) error {
	found, err := s.one(ctx, `select @@global.binlog_commit_wait_count > 1 and @@global.binlog_commit_wait_usec >= 1000000
		as delayed_commit`)
	if err == nil && found["delayed_commit"] != "0" {
		return emergency.WithRemedy(errors.New("binlog_commit_wait_count and binlog_commit_wait_usec delay each commit by "+
			"a second or more"), "lower binlog_commit_wait_usec")
	}
	return err
}

// holdOrWarn makes commits wait for the mirror. The promotion still succeeds if another replica could acknowledge them,
// a backup locks a writable primary, or a filter drops the probe commit. Commits then do not count as held, and State
// reports why.
func (e *Engine) holdOrWarn(ctx context.Context, p *promotion) error {
	err := e.hold(ctx, p.run, p.stopEvicting == nil)
	if errors.Is(err, errStranger) || errors.Is(err, errLocked) || errors.Is(err, errNotHeld) && e.filtersLog(ctx) {
		e.log.ErrorContext(ctx, "commits not proven to wait for the mirror", slog.Any("error", err))
		return nil
	}
	return err
}

func (e *Engine) checkWrites(ctx context.Context, _ *promotion) error {
	found, err := e.checking.one(ctx, "select @@global.tx_read_only as closed")
	if err == nil && found["closed"] != "0" {
		return emergency.WithRemedy(errors.New("tx_read_only (transaction_read_only) = ON would keep clients from writing"),
			"run SET GLOBAL tx_read_only = OFF, and remove the setting from the option files")
	}
	return errors.Join(err, e.checkAllowed(ctx, tryReadOnly))
}

func (e *Engine) allowWrites(ctx context.Context, p *promotion) error {
	if p.serving {
		return nil
	}
	p.endEviction()
	return e.acting.do(ctx, "set global read_only = off")
}

// mayLack returns why this instance may lack acknowledged commits, or "" if it has them all.
func (e *Engine) mayLack() string {
	n := e.readNote()
	accept := "; if the primary is permanently lost, delete " + e.path(noteFile) + " to continue with the local data"
	if n.Behind {
		return "this copy has not caught up with its primary since it was cloned or rolled back, so it may lack " +
			"acknowledged commits" + accept
	}
	if e.forgot(n) {
		return "this host has rebooted since the mirror last replicated, and mirror_sync is memory: the last commits " +
			"may not have reached its disk" + accept
	}
	return ""
}

// forgot reports whether the host has rebooted since the mirror ran with relaxed durability.
func (e *Engine) forgot(n note) bool {
	boot, err := process.Boot()
	return err == nil && n.Boot != "" && boot != n.Boot
}
