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
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// promotion is the state shared by the steps of one promotion.
type promotion struct {
	run *process.Run
	// serving is true if the server already accepts writes. It is then adopted without disturbing its clients.
	serving bool
	// keepReleased is true if a serving primary only gets another mirror, and commits must not wait for it yet.
	keepReleased bool
	// stopEvicting stops terminating client sessions; nil if that has not started.
	stopEvicting func()
}

func (p *promotion) endEviction() {
	if p.stopEvicting != nil {
		p.stopEvicting()
	}
}

// newPromotePlan returns the steps that make a primary from any state: apply the relay log, verify that commits wait
// for the mirror, and only then allow writes.
func (e *Engine) newPromotePlan() *supervisor.Plan[*promotion] {
	type step = supervisor.Func[*promotion]
	plain := func(f func(context.Context) error) step {
		return func(ctx context.Context, _ *promotion) error { return f(ctx) }
	}
	inSession := func(f sqlconn.Func) step {
		return func(ctx context.Context, _ *promotion) error { return e.inst.WithSession(ctx, f) }
	}
	return supervisor.NewPlan(supervisor.Promote,
		supervisor.Required("data", e.checkData, e.checkData),
		supervisor.Required("server", e.checkServer, e.findOrStart),
		supervisor.Required("restart_gate", plain(e.inst.CheckGate), plain(e.inst.CloseGate)),
		supervisor.Required("apply_relay_log", e.checkApply, e.applyReceived),
		supervisor.Required("settings", e.checkTermSettings, e.beginTerm),
		supervisor.Required("record_role", func(context.Context, *promotion) error { return e.inst.CheckMeta() },
			e.recordRole),
		// After the role: a retry would take what this step logs on a mirror for a client's write.
		supervisor.Required("agent_tables", e.checkTables, e.ensureTables),
		supervisor.Required("hold_commits", e.checkHold, e.holdOrWarn),
		supervisor.Required("allow_writes", e.checkWrites, e.allowWrites),
		// The step hold_commits has synced all earlier transactions.
		supervisor.Deferred("record_durable", plain(func(context.Context) error {
			return e.inst.UpdateMeta(func(n *instance.Meta) {
				n.Boot = ""
				n.CatchingUp = false
			})
		})),
		supervisor.Deferred("unblock_clients", func(ctx context.Context, p *promotion) error {
			if p.serving {
				return nil
			}
			return e.inst.WithSession(ctx, unblockClients)
		}),
		supervisor.Deferred("events", inSession(e.restoreEvents)),
		supervisor.Deferred("forget_primary", inSession(func(ctx context.Context, s *sqlconn.Session) error {
			if was, err := s.ReplicaStatus(ctx); err != nil || !was.Configured {
				return err
			}
			return s.ResetReplica(ctx)
		})),
		supervisor.Deferred("restore_limits", inSession(e.restoreLimits)),
		supervisor.Deferred("replication_account", inSession(func(ctx context.Context, s *sqlconn.Session) error {
			return e.restoreAccount(ctx, s, false)
		})),
		supervisor.Deferred("option_file", plain(e.inst.WriteGate)),
	)
}

// Promote makes the instance the primary.
func (e *Engine) Promote(ctx context.Context, peer engine.Peer) error {
	e.setPeer(peer)
	return e.turn.Call(ctx, "promote", func(ctx context.Context) error {
		began := clock.Now()
		p := &promotion{keepReleased: peer.KeepReleased}
		e.promoting.Store(true)
		defer e.promoting.Store(false)
		e.inst.Manage()
		e.afterPromote.Stop(ctx)
		defer p.endEviction()
		if err := e.promotePlan.Run(ctx, p); err != nil {
			return err
		}
		e.log.InfoContext(ctx, "promoted", slog.String("run", p.run.ID), slog.Bool("was_primary", p.serving),
			slog.Duration("took", clock.Since(began)))
		e.finishPromotion(ctx, p)
		return nil
	})
}

// stopDeferred stops all deferred work, because the instance is no longer the primary.
func (e *Engine) stopDeferred(ctx context.Context) {
	e.promoted.Store(nil)
	e.lossAccepted.Store(nil)
	e.afterPromote.Stop(ctx)
	e.afterRelease.Stop(ctx)
	e.health.own.repair.Stop(ctx)
	e.notices.events.update.Stop(ctx)
}

// finishPromotion starts the deferred steps.
func (e *Engine) finishPromotion(ctx context.Context, p *promotion) {
	r := p.run
	e.promoted.Store(r)
	e.startAdmission(ctx, r)
	e.afterPromote.Start(ctx, e.tasks.Until(r.Gone), func(ctx context.Context) {
		e.promotePlan.RunDeferred(ctx, &promotion{run: r, serving: p.serving})
	})
}

func (e *Engine) checkData(ctx context.Context, _ *promotion) error {
	if err := e.inst.CheckData(); err != nil {
		return err
	}
	if err := e.checkDisks(); err != nil {
		return err
	}
	if e.inst.ReadMeta().Torn { // A server that accepts writes shows its role itself.
		if found, _ := e.adminConn.QueryRow(ctx, "select "+sqlconn.ReadOnlyColumn); found["closed"] == "0" {
			return nil
		}
	}
	if why := e.dataLossRisk(); why != "" {
		return errors.New(why)
	}
	return nil
}

func (e *Engine) checkServer(ctx context.Context, _ *promotion) error {
	if err := sqlconn.CheckConnected(ctx, e.adminConn); err != nil {
		return err
	}
	reason, err := e.inst.RestartReason(ctx, e.checkConn)
	if err != nil || reason == "" {
		return err
	}
	return supervisor.WithRemedy(e.inst.CheckStartable(ctx, e.checkConn), instance.FixOptions)
}

func (e *Engine) findOrStart(ctx context.Context, p *promotion) (err error) {
	if err := e.prepareServing(ctx); err != nil {
		return err
	}
	p.run, err = e.ensureRunning(ctx, false)
	if err != nil {
		return err
	}
	found, err := e.adminConn.QueryRow(ctx, "select "+sqlconn.ReadOnlyColumn)
	p.serving = found["closed"] == "0"
	// A primary that was manually set to read_only keeps its sessions.
	if err == nil && !p.serving && e.inst.ReadMeta().Role != instance.WasPrimary {
		p.stopEvicting = e.evictClients(ctx, p.run)
	}
	return err
}

// prepareServing creates the agent's tables and account in a writable server that has never been paired. It runs before
// any restart, so that a failure does not affect clients.
func (e *Engine) prepareServing(ctx context.Context) error {
	r, err := e.findServer()
	if err != nil || r == nil {
		return err
	}
	if err := e.awaitReady(ctx, r); err != nil {
		return err
	}
	found, err := e.adminConn.QueryRow(ctx, "select version() as version, @@global.rpl_semi_sync_master_enabled as held, "+
		sqlconn.ReadOnlyColumn)
	if err == nil {
		_, err = e.inst.CheckVersion(found["version"])
	}
	if err != nil || found["closed"] == "1" {
		return err
	}
	if found["held"] == "1" { // A commit may wait, which only the risk of a restart justifies.
		if reason, err := e.inst.RestartReason(ctx, e.adminConn); err != nil || reason == "" {
			return err
		}
	}
	was := e.inst.ReadMeta()
	if was.Role != "" && was.SystemID != "" {
		return nil // A restore may be running, which checkOwnTables waits for.
	}
	if err := e.prepareSchema(ctx); err != nil || was.Role != "" {
		return err
	}
	// After a restart, an earlier pair's stamp would cost the server its binlog.
	if err := e.reconcileDisks(ctx, &promotion{serving: true}); err != nil {
		return err
	}
	// The tables may be left from an earlier pair, with another password.
	return e.prepareAccount(ctx, e.adminConn)
}

func (e *Engine) checkApply(ctx context.Context, _ *promotion) error {
	if err := errors.Join(e.checkAllowed(ctx, tryApplier, tryKill), sqlconn.CheckConnected(ctx, e.killConn)); err != nil {
		return err
	}
	at, err := e.checkConn.ReplicaStatus(ctx)
	if err != nil || !at.Configured {
		return err
	}
	if !at.Applying && at.ApplyCode != 0 {
		return fmt.Errorf("the mirror has stopped applying transactions: %s", at.ApplyError)
	}
	found, err := e.checkConn.QueryRow(ctx, "select @@global.relay_log_index as name, "+
		"@@global.encrypt_binlog as encrypted, "+sqlconn.ErrantColumns)
	if err != nil {
		return err
	}
	if sqlconn.HasErrantTransactions(found) && e.inst.ReadMeta().Role == instance.WasMirror {
		return supervisor.WithRemedy(errors.New("the mirror has transactions of its own"),
			"the agent repairs or clones it; keep accounts with READ_ONLY ADMIN from writing there")
	}
	// A running applier needs no help. Otherwise the agent has to find the pending transactions in the files.
	if _, err := e.inst.RelayFiles(found["name"]); err != nil {
		return err
	}
	if found["encrypted"] == "1" && (!at.Applying || at.Delay > 0) {
		return fmt.Errorf("the applier is stopped or delayed, and with encrypt_binlog %w", binlog.ErrEncrypted)
	}
	if err := e.loginFiles.CheckPromotion(ctx); err != nil {
		return err
	}
	return e.checkDirectory("the relay log", filepath.Dir(e.inst.Resolve(found["name"])))
}

func (e *Engine) applyReceived(ctx context.Context, p *promotion) error {
	if err := e.reconcileDisks(ctx, p); err != nil || p.serving {
		return err
	}
	if err := e.finishReplication(ctx); err != nil {
		return err
	}
	if err := e.checkMark(ctx, p.run); err != nil {
		return err
	}
	e.saveTruncated(ctx)
	return nil
}

func (e *Engine) checkTermSettings(ctx context.Context, _ *promotion) error {
	if _, err := e.checkConn.DriftedSettings(ctx); err != nil {
		return err
	}
	return e.checkAllowed(ctx, tryServerID, trySyncLog, tryInnoDB, trySemiSync)
}

func (e *Engine) beginTerm(ctx context.Context, p *promotion) error {
	if !p.serving {
		id, err := e.assignServerID(ctx, p.run) // It distinguishes this term's commits.
		if err != nil {
			return err
		}
		if err := e.adminConn.ExecAll(ctx, "set session server_id = "+id,
			"set global rpl_semi_sync_slave_enabled = off"); err != nil {
			return err
		}
		e.disconnectStandbys(ctx)
		e.healthConn.Disconnect()
		if !e.probeConn.InUse() {
			if err := e.probeConn.ExecAll(ctx, "set session server_id = "+id); err != nil {
				return err
			}
		}
	}
	// This also undoes applyDurability: the next commit syncs everything that the mirror applied.
	return e.enforceSettings(ctx, p.run)
}

// checkTables only reads: a promotion replaces what is missing or damaged, but it must know the pair's ID.
func (e *Engine) checkTables(ctx context.Context, _ *promotion) error {
	if e.inst.ReadMeta().SystemID != "" {
		return nil
	}
	_, err := e.checkConn.SystemID(ctx)
	return err
}

func (e *Engine) ensureTables(ctx context.Context, p *promotion) error {
	if p.serving {
		return nil // prepareServing has created them, and checkOwnTables restores them.
	}
	err := e.prepareSchema(ctx)
	if err != nil && e.inst.ReadMeta().SystemID != "" {
		// Clients need only the table of the probe commit, without which hold_commits fails.
		e.log.WarnContext(ctx, "the agent's tables are not restored yet", slog.Any("error", err))
		return nil
	}
	return err
}

// recordRole precedes the first commit: from then on a crash leaves transactions that may not have been acknowledged.
func (e *Engine) recordRole(_ context.Context, p *promotion) error {
	if err := e.recordDeparture(); err != nil {
		return err
	}
	pair := e.currentPeer().Pair
	return e.inst.UpdateMeta(func(n *instance.Meta) {
		switch {
		case p.serving:
		case n.Role != instance.WasPrimary:
			n.Events = eventsAll
		case n.Events == "":
			n.Events = eventsScheduler
		}
		n.Alone = n.Alone || n.Torn
		n.Torn = false
		n.Removed = false
		n.PromotedWith = cmp.Or(n.Filtered, n.SourceFilter, n.PromotedWith)
		n.Role = instance.WasPrimary
		n.Pair = pair
		n.Filtered = ""
		n.SourceFilter = ""
	})
}

func (e *Engine) checkHold(ctx context.Context, _ *promotion) error {
	if err := errors.Join(e.checkAllowed(ctx, trySemiSync), sqlconn.CheckConnected(ctx, e.probeConn)); err != nil {
		return err
	}
	found, err := e.checkConn.QueryRow(ctx, `select @@global.innodb_read_only as innodb_read_only,
		@@global.innodb_force_recovery as innodb_force_recovery`)
	if err != nil {
		return err
	}
	for name, value := range found {
		if value != "0" {
			return supervisor.WithRemedy(fmt.Errorf("%s = %s may keep InnoDB from committing", name, value),
				"remove the setting, then run "+e.shutdownCommand()+" on this host; the agent starts the server again")
		}
	}
	return errors.Join(e.checkConn.CheckCommitDelay(ctx), e.checkDirectories(ctx))
}

// holdOrWarn makes commits wait for the mirror. The promotion still succeeds if another replica could acknowledge them,
// a backup locks a writable primary, its tables are damaged, or a filter drops the probe commit. Commits then do not
// count as held, and State reports why. A server does not begin to accept writes while a former mirror can connect.
func (e *Engine) holdOrWarn(ctx context.Context, p *promotion) error {
	if p.serving && p.keepReleased {
		mirror := e.currentMirror()
		return errors.Join(e.stopHolding(ctx, p.run), e.recordPartner(mirror.Host, mirror.Mirror))
	}
	err := e.enableSemiSync(ctx, p.run, p.stopEvicting == nil)
	keepsServing := err != nil && p.serving && (errors.Is(err, errFormerMirror) || e.hasDamagedTables(ctx))
	if errors.Is(err, errForeignReplica) || errors.Is(err, errLocked) || keepsServing ||
		(errors.Is(err, errNotHeld) && e.filtersLog(ctx)) {
		e.log.ErrorContext(ctx, "commits not proven to wait for the mirror", slog.Any("error", err))
		if p.serving {
			return nil
		}
		// No probe commit has synced the former primary's last commits, which it rolls back once this server opens.
		return e.syncRelaxedWrites(ctx, e.adminConn)
	}
	return err
}

func (e *Engine) checkWrites(ctx context.Context, _ *promotion) error {
	found, err := e.checkConn.QueryRow(ctx, "select @@global.tx_read_only as closed")
	if err == nil && found["closed"] != "0" {
		return supervisor.WithRemedy(errors.New("tx_read_only (transaction_read_only) = ON would keep clients from writing"),
			"run SET GLOBAL tx_read_only = OFF, and remove the setting from the option files")
	}
	return errors.Join(err, e.checkAllowed(ctx, tryReadOnly))
}

func (e *Engine) allowWrites(ctx context.Context, p *promotion) error {
	if p.serving {
		return nil
	}
	p.endEviction()
	_ = e.adminConn.ExecAll(ctx, flushLockouts) // The step unblock_clients repeats it, and reports a failure.
	return e.adminConn.ExecAll(ctx, "set global read_only = off")
}

// flushLockouts unblocks the hosts that have reached max_connect_errors, and resets the accounts' hourly limits. A
// mirror collects both from health checks and readers. The statement waits for no lock or disk, and is not logged.
const flushLockouts = "flush local hosts, user_resources"

// unblockClients clears what a former mirror holds against clients in memory. Accounts that have reached
// max_password_errors need a reload of the grant tables, which may wait for a lock and so cannot precede the writes.
func unblockClients(ctx context.Context, s *sqlconn.Session) error {
	found, err := s.QueryRow(ctx, "select @@global.max_password_errors < 4294967295 as limited")
	if err != nil {
		return err
	}
	if found["limited"] == "1" {
		return s.ExecAll(ctx, flushLockouts+", privileges")
	}
	return s.ExecAll(ctx, flushLockouts)
}

// dataLossRisk returns why this instance may lack acknowledged commits, or "" if it has them all.
func (e *Engine) dataLossRisk() string {
	n := e.inst.ReadMeta()
	accept := e.acceptLossAdvice()
	if n.Torn {
		return "the record of this copy's last role is damaged or unreadable, so it may lack acknowledged commits" + accept
	}
	if n.Behind {
		return "this copy has not caught up with its primary since it was cloned or rolled back, so it may lack " +
			"acknowledged commits" + accept
	}
	if e.rebootedUnsynced(n) {
		return "this host has rebooted while it did not sync each commit (as a replica, in a catch-up, or with " +
			"mirror_sync: memory), so the last commits may not have reached its disk" + accept
	}
	return ""
}

func (e *Engine) acceptLossAdvice() string {
	return "; if every host that may have more is permanently lost, delete " + e.inst.Path(instance.MetaFile) +
		" to continue with the local data"
}

// rebootedUnsynced reports whether the host has rebooted since the mirror ran with relaxed durability.
func (e *Engine) rebootedUnsynced(n instance.Meta) bool {
	boot, err := process.BootID()
	return err == nil && n.Boot != "" && boot != n.Boot
}
