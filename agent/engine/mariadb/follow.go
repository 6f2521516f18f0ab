//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Follow makes the instance a running mirror or replica of its peer. It resumes replication if possible, and
// otherwise clones.
func (e *Engine) Follow(ctx context.Context, peer engine.Peer, progress func(engine.Progress)) error {
	return (&rejoin{Engine: e, peer: peer, progress: progress}).runExclusive(ctx, "follow "+peer.Host)
}

var _ engine.Recloner = (*Engine)(nil)

// Reclone replaces the data directory with a clone, and then follows the peer.
func (e *Engine) Reclone(ctx context.Context, peer engine.Peer, progress func(engine.Progress)) error {
	return (&rejoin{Engine: e, peer: peer, progress: progress, reclone: true}).runExclusive(ctx, "reclone from "+peer.Host)
}

func (f *rejoin) runExclusive(ctx context.Context, doing string) error {
	f.setPeer(f.peer)
	defer f.setStep("")
	defer f.reportDiverged()
	return f.turn.Call(ctx, doing, f.follow)
}

// rejoin holds the state of one Follow call.
type rejoin struct {
	*Engine
	peer     engine.Peer
	progress func(engine.Progress)
	up       upstream
	// tail describes the transactions that were saved before the binlog was truncated, if any were.
	tail summary
	// replaced is the last state of the server that a clone replaces.
	replaced serverState
	// saved describes the directory that was saved last.
	saved summary
	// retrying is true if the applier restarts at a transaction on which it has failed before.
	retrying bool
	// reclone is true if an operator has asked for a clone.
	reclone bool
	// primarySilent is true if the last query found no primary, so that a failure says nothing about this host.
	primarySilent bool

	// These are set during a clone.
	layout      instance.Layout
	staged      *instance.CloneLayout
	aside       string // where the old data directory goes
	olderSource bool   // the primary runs an older release series
	isRepair    bool   // it replaces a copy that does not work, and not one whose history calls for it
	cloneFailed bool   // it was refused, or has failed before it replaced the copy
}

// reportProgress reports a step, and shows it in State.
func (f *rejoin) reportProgress(p engine.Progress) {
	f.setStep(p.String())
	if f.progress != nil {
		f.progress(p)
	}
}

func (e *Engine) setStep(step string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.step = step
}

// resume makes one attempt. It clones only if the copy's history proves that nothing else can work, or if its last run
// has brought the ladder to that rung.
func (f *rejoin) resume(ctx context.Context) error {
	r, err := f.findServer()
	if err != nil {
		return err
	}
	if f.reclone {
		f.cloneHistory().Forget()
	} else if r != nil && f.inst.CheckStamps() == nil {
		if at, receiving, err := f.isReceiving(ctx); err != nil {
			return err
		} else if receiving {
			return f.keepReceiver(ctx, r, at)
		}
		if r, err = f.killIfSpaceFreed(ctx, r); err != nil {
			return err
		}
	}
	if err := f.repeatRefusal(ctx); err != nil {
		return err
	}
	if err := f.queryPrimary(ctx); err != nil {
		return err
	}
	if err := f.finishSwap(ctx); err != nil {
		return err
	}
	switch data, why := f.inst.DataState(); {
	case data == engine.DataEmpty, data == engine.DataIncomplete:
		return f.clone(ctx, why)
	case f.reclone:
		return f.cloneOnRequest(ctx)
	case data != engine.DataPresent:
		return fmt.Errorf("%w: %s", engine.ErrForeign, why)
	}
	if err := f.checkSystemID(ctx, r); err != nil {
		return err
	}
	if f.inst.ReadMeta().Torn {
		return f.clone(ctx, instance.MetaFile+" is damaged, so this copy's last role is unknown")
	}
	if err := f.inst.CheckStamps(); err != nil {
		return f.clone(ctx, err.Error())
	}
	if err := f.judgeLastExit(ctx); err != nil {
		return f.cloneAsRepair(ctx, err)
	}
	if r, err = f.startReadOnly(ctx, r); err == nil {
		if err := f.inst.CheckStamps(); err != nil { // Some mismatches are known only once the server runs.
			return f.clone(ctx, err.Error())
		}
		err = f.checkTruncation(ctx)
	}
	if err == nil {
		err = f.checkUnsyncedFiles()
	}
	if errors.Is(err, errInconsistent) {
		return f.clone(ctx, err.Error())
	}
	if err != nil {
		return err
	}
	return f.startReplication(ctx, r)
}

// keepReceiver completes a rejoin whose receiver is already as it must be.
func (f *rejoin) keepReceiver(ctx context.Context, r *process.Run, at sqlconn.ReplicaStatus) error {
	if !at.Applying {
		if err := f.restartApplier(ctx, r, at); err != nil {
			return err
		}
	}
	if err := f.readCheckFailure(ctx); err != nil {
		return err
	}
	return errors.Join(f.recordMembership(), f.recordBinlogPath(ctx), f.applyDurability(ctx))
}

// resumeFreeSpace is the free space, in bytes, that a mirror needs to resume after its disk was full.
const resumeFreeSpace = 64 << 20

// killIfSpaceFreed kills a mirror that is waiting for disk space once space is available. The server would retry only
// after a minute, leaving the pair without a mirror. Everything that it received is in its files.
func (f *rejoin) killIfSpaceFreed(ctx context.Context, r *process.Run) (*process.Run, error) {
	if f.inst.ReadMeta().Role != instance.WasMirror {
		return r, nil
	}
	all, err := f.adminConn.ProcessList(ctx)
	if err != nil || !slices.ContainsFunc(all, sqlconn.Row.WaitsForSpace) {
		return r, err
	}
	if err := f.checkFreeSpace(resumeFreeSpace); err != nil {
		return nil, fmt.Errorf("%w; free some space", err)
	}
	f.log.InfoContext(ctx, "disk space is available again; restarting the mirror")
	return nil, f.killServer(ctx, r)
}

// checkSystemID returns engine.ErrForeign unless the local data has the primary's system ID.
func (f *rejoin) checkSystemID(ctx context.Context, r *process.Run) error {
	if err := checkOpens(f.inst.Path(instance.MetaFile)); err != nil {
		return fmt.Errorf("identify the local database: %w", err)
	}
	own := f.inst.ReadMeta().SystemID
	if own == "" && r != nil {
		var err error
		if own, err = f.adminConn.SystemID(ctx); err != nil {
			return err
		}
	}
	if own = cmp.Or(own, f.inst.InitialSystemID()); own == f.up.systemID {
		return nil
	}
	return f.foreignError(own)
}

func (f *rejoin) foreignError(own string) error {
	return fmt.Errorf("%w: this host has %s, but %s has %s; if the data in %s is not needed, stop its server and "+
		"empty the directory", engine.ErrForeign, own, f.peer.Host, f.up.systemID, f.cfg.DataDir)
}

// startReadOnly runs the server read-only, with only committed transactions in its binlog. A former primary must
// discard its unacknowledged transactions before it replicates. That is safe because the peer is now the primary.
func (f *rejoin) startReadOnly(ctx context.Context, r *process.Run) (*process.Run, error) {
	was := f.inst.ReadMeta()
	if r != nil {
		found, err := f.adminConn.QueryRow(ctx, "select "+sqlconn.ReadOnlyColumn)
		if err != nil {
			return nil, err
		}
		if found["closed"] == "0" {
			f.log.WarnContext(ctx, "killing the local server: it accepts writes, but the peer is the primary")
			if err := f.killServer(ctx, r); err != nil {
				return nil, err
			}
			r = nil
		}
	}
	if r != nil || was.Role != instance.WasPrimary {
		return f.startStandby(ctx, false)
	}
	f.reportProgress(engine.Progress{Step: "attach", Detail: "rolling back unacknowledged transactions"})
	if !was.Behind { // A promotion may have failed to save the copy that copyBinlogEnd replaces.
		if err := f.releaseTruncated(ctx, f.up.tables()); err != nil {
			return nil, err
		}
	}
	if err := f.permitTruncation(ctx); err != nil {
		return nil, err
	}
	if err := f.copyBinlogEnd(); err != nil {
		return nil, fmt.Errorf("copy the end of the binlog before its rollback: %w", err)
	}
	if err := f.inst.UpdateMeta(func(n *instance.Meta) {
		n.Behind = true
		n.Tail = cmp.Or(n.Tail, f.tail.Directory)
	}); err != nil {
		return nil, err
	}
	r, err := f.startStandby(ctx, true)
	if errors.Is(err, errStartAborted) {
		// The server refuses to roll back DDL or changes to a non-transactional table. Any other cause stops this start too.
		f.log.WarnContext(ctx, "the server has refused to start; trying without rolling back unacknowledged transactions",
			slog.Any("error", err))
		r, err = f.startStandby(ctx, false)
	}
	return r, err
}

// startReplication starts replication from the current position, or clones if this host has diverged from the primary.
func (f *rejoin) startReplication(ctx context.Context, r *process.Run) error {
	// These come first, so that a standby keeps streaming until it can make the new connection.
	if err := f.checkTransport(ctx); err != nil {
		return err
	}
	user, err := f.awaitAdmission(ctx)
	if err != nil {
		return err
	}
	keep := f.keepReceived
	switch was := f.inst.ReadMeta(); {
	case was.Begin != "":
		keep = f.setClonePosition
	case f.rebootedUnsynced(was):
		keep = f.resetLogs
	case f.peer.Delay > 0:
		keep = f.discardReceived
	}
	if err := keep(ctx); errors.Is(err, errInconsistent) || errors.Is(err, binlog.ErrOutOfOrder) {
		return f.clone(ctx, err.Error())
	} else if err != nil {
		return err
	}
	// Query again, because this host may have received or cloned newer transactions.
	if err := f.queryPrimary(ctx); err != nil {
		return err
	}
	why, err := f.cloneReason(ctx)
	if err != nil {
		return err
	}
	if why != "" {
		return f.clone(ctx, why)
	}
	err = errors.Join(f.enforceSettings(ctx, r), f.restoreLimits(ctx, f.adminConn), f.prepareRole(ctx, r))
	if err != nil {
		return err
	}
	if err := f.adminConn.ExecAll(ctx, "set global read_only = on"); err != nil {
		return err
	}
	if _, err := f.assignServerID(ctx, r); err != nil { // An ID that no primary has used identifies local writes.
		return err
	}
	if err := f.adminConn.ExecAll(ctx,
		"set global rpl_semi_sync_master_enabled = off",
		"set global rpl_semi_sync_slave_enabled = "+strconv.FormatBool(!f.peer.Async),
		applierSettings,
	); err != nil {
		return err
	}
	if err := errors.Join(f.applyDurability(ctx), f.prepareRelayLog(ctx, r)); err != nil {
		return err
	}
	if err := f.changeMaster(ctx, f.peer, user); err != nil {
		return err
	}
	// The mirror acknowledges commits from here on, but a promotion would not apply them until its role is
	// recorded.
	if err := f.inst.UpdateMeta(func(n *instance.Meta) {
		n.Behind = n.Behind || n.Role != instance.WasMirror
		n.Unchecked = true
	}); err != nil {
		return err
	}
	if err := f.adminConn.ExecAll(ctx, "start slave"); err != nil {
		return err
	}
	f.startCheck(ctx, r)
	if err := f.awaitCatchUp(ctx, r); err != nil {
		return err
	}
	return f.readCheckFailure(ctx)
}

// prepareRole updates the accounts for a later promotion, and keeps a replica asynchronous after a manual start.
func (f *rejoin) prepareRole(ctx context.Context, r *process.Run) error {
	if err := f.recordMembership(); err != nil {
		return err
	}
	if err := f.updateAccounts(ctx, r, f.adminConn, admitReplicas); err != nil {
		f.log.WarnContext(ctx, "could not update the replication accounts; a promotion will", slog.Any("error", err))
	}
	if f.peer.Async {
		return f.inst.EnsureGate(ctx) // The file of an earlier release turns acknowledgments on.
	}
	return nil
}

// cloneReason sets the replication start position and returns why a clone is needed, or "" if it is not.
func (f *rejoin) cloneReason(ctx context.Context) (string, error) {
	found, err := f.adminConn.QueryRow(ctx,
		"select @@global.gtid_binlog_pos as logged, @@global.gtid_slave_pos as applied, "+
			sqlconn.FilterColumns())
	if err != nil {
		return "", err
	}
	logged, errLogged := binlog.ParsePosition(found["logged"])
	applied, errApplied := binlog.ParsePosition(found["applied"])
	if err := errors.Join(errLogged, errApplied); err != nil {
		return "", err
	}
	was := f.inst.ReadMeta()
	if was.WroteLast() {
		// Its own transactions are only in its binlog, and gtid_slave_pos may predate the pair.
		maps.DeleteFunc(applied, func(domain uint32, _ binlog.GTID) bool { return f.up.position[domain] == binlog.GTID{} })
		maps.Copy(applied, logged)
		if err := f.adminConn.Exec(ctx, "set global gtid_slave_pos = ?", applied.String()); err != nil {
			return "", err
		}
	}
	if was.SourceFilter != "" {
		if err := f.recordSourceFilter(ctx); err != nil {
			return "", err
		}
	}
	filtered, err := f.recordFilters(sqlconn.FiltersIn(found))
	switch {
	case err != nil:
		return "", err
	case was.Written:
		return errWritten.Error(), nil
	case f.isOutsider(was):
		return "this copy is from outside the pair, where it or its primary may have run without a binlog", nil
	case filtered:
		return "this copy has run with " + was.Filtered + " and may lack rows", nil
	case len(applied) == 0:
		return "this copy has no GTID position, so its missing transactions cannot be determined", nil
	case !f.up.history.HasAll(logged):
		return fmt.Sprintf("this host has transactions up to %v, which %s does not have", logged, f.peer.Host), nil
	case !f.up.history.HasAll(applied):
		return fmt.Sprintf("this host has applied transactions up to %v, which %s does not have", applied, f.peer.Host), nil
	case was.Role == instance.WasMirror && was.Filtered == "" && binlog.MayBeUnexecuted(applied, logged):
		return fmt.Sprintf("a statement may have been skipped: the position is %v, but the binlog ends at %v", applied,
			logged), nil
	}
	return "", nil
}

// keepReceived applies the relay log before START SLAVE deletes it. The current primary has those transactions too, but
// may fail before it has resent them.
func (f *rejoin) keepReceived(ctx context.Context) error {
	was, err := f.adminConn.ReplicaStatus(ctx)
	if err != nil || (!was.Configured && !f.hasRelayLog()) {
		return err
	}
	err = f.finishReplication(ctx)
	if err == nil && f.inst.ReadMeta().Role == instance.WasMirror {
		err = f.discardErrant(ctx, binlog.Relay{}) // The applier may not have run into them yet.
	} else if err == nil { // In another role, part of the relay log may be left.
		if err := f.permitRelayReset(ctx); err != nil {
			return err
		}
	}
	if err == nil {
		return f.adminConn.ResetReplica(ctx)
	}
	if ctx.Err() != nil || errors.Is(err, binlog.ErrOutOfOrder) { // The primary finds what to resend by GTID too.
		return err
	}
	f.log.WarnContext(ctx, "cannot apply the relay log; the primary will resend its transactions",
		slog.Any("error", err))
	f.retrying = true
	if err := f.permitRelayReset(ctx); err != nil {
		return err
	}
	if err := f.inst.UpdateMeta(func(n *instance.Meta) { n.Behind = true }); err != nil {
		return err
	}
	return f.adminConn.ResetReplica(ctx)
}

// discardReceived deletes a delayed replica's relay log, because applying it would cancel the delay.
func (f *rejoin) discardReceived(ctx context.Context) error {
	if err := f.permitRelayReset(ctx); err != nil {
		return err
	}
	if err := f.adminConn.ResetReplica(ctx); err != nil || f.inst.ReadMeta().Role != instance.WasMirror {
		return err
	}
	if err := f.discardErrant(ctx, binlog.Relay{}); !errors.Is(err, errWritten) { // cloneReason reports that.
		return err
	}
	return nil
}

const (
	// replicaConnectTimeout bounds the mirror's attempt to connect to the primary.
	replicaConnectTimeout = 15 * time.Second
	// codeNotInLog is the I/O thread's error when the primary's binlog lacks the start position
	// (ER_MASTER_FATAL_ERROR_READING_BINLOG).
	codeNotInLog = 1236
)

// awaitCatchUp waits until the mirror has received everything up to the primary's last queried position. If the applier
// has failed before or has never run, it also waits until that is applied, except on a delayed replica.
func (f *rejoin) awaitCatchUp(ctx context.Context, r *process.Run) error {
	mustApply := f.retrying || f.inst.ReadMeta().Fresh
	proven := f.peer.Delay > 0 || !mustApply
	deadline := clock.Now().Add(replicaConnectTimeout)
	before := int64(0)
	for {
		at, err := f.adminConn.ReplicaStatus(ctx)
		if err != nil {
			return err
		}
		if !proven {
			applied, err := f.adminConn.AppliedPosition(ctx)
			if err != nil {
				return err
			}
			proven = applied.Covers(f.up.position)
		}
		switch {
		case at.Code == codeNotInLog:
			return f.clone(ctx, at.LastError)
		case !at.Applying:
			return f.describeStoppedApplier(ctx, r, at)
		case proven && at.Receiving && at.Received.Covers(f.up.position):
			return f.recordCaughtUp(ctx)
		case at.StreamFailed: // A clone begins behind whatever the receiver cannot get past.
			return &copyFault{error: fmt.Errorf("%w at %s: %s", errNotReceiving, f.peer.Address, at.LastError)}
		case !at.Receiving && clock.Now().After(deadline):
			return fmt.Errorf("%w at %s: %s", errNotReceiving, f.peer.Address, at.LastError)
		}
		if left := f.up.position.AheadOf(at.Received); left != before {
			before = left
			f.reportProgress(engine.Progress{Step: "catch-up", Detail: fmt.Sprintf("%d transactions behind", left)})
		}
		if err := clock.Sleep(ctx, pollInterval); err != nil {
			return fmt.Errorf("wait for changes from %s: %w", f.peer.Host, err)
		}
	}
}

// recordCaughtUp records that the mirror has every acknowledged commit and acknowledges new ones.
func (f *rejoin) recordCaughtUp(ctx context.Context) error {
	if err := errors.Join(f.recordSourceFilter(ctx), f.releaseTruncated(ctx, f.up.tables())); err != nil {
		return err
	}
	return f.inst.UpdateMeta(func(n *instance.Meta) {
		n.Role = instance.WasMirror
		n.Behind = false
		n.Alone = false
		n.Fresh = false
		n.SystemID = f.up.systemID
		n.CanceledWaits = 0
		n.Stuck = false
		n.Logged = ""
	})
}
