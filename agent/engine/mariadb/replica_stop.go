//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
)

// finishReplication applies everything that the mirror has received and makes it safe to accept writes: the I/O thread
// can no longer acknowledge, and the applier has exited. ResetReplica removes the configuration later.
func (e *Engine) finishReplication(ctx context.Context) error {
	// After a manual start semi-synchronous replication is on, so each applied transaction would wait for a mirror.
	if err := e.adminConn.ExecAll(ctx, "set global rpl_semi_sync_master_enabled = off"); err != nil {
		return err
	}
	was, err := e.adminConn.ReplicaStatus(ctx)
	if err != nil || (!was.Configured && !e.hasRelayLog()) {
		return err
	}
	if !was.Applying && e.inst.ReadMeta().WroteLast() {
		return nil // The promotion completed, and only ResetReplica was interrupted.
	}
	if was.Applying && was.ByGTID && was.Delay == 0 {
		if err := e.killIOThread(ctx); err != nil {
			return err
		}
		if was, err = e.adminConn.ReplicaStatus(ctx); err != nil {
			return err
		}
		err = e.awaitApplied(ctx, was.Received)
		if err == nil {
			err = e.stopApplier(ctx)
		}
		if !errors.Is(err, errNotApplying) {
			return err
		}
	}
	if err := e.adminConn.ExecAll(ctx, "stop slave"); err != nil {
		return err
	}
	if e.inst.ReadMeta().Role == "" {
		return e.salvageRelayLog(ctx)
	}
	if was, err = e.adminConn.ReplicaStatus(ctx); err != nil {
		return err
	}
	if err := e.checkPurged(ctx, was.KnowsRelayEnd()); err != nil {
		return err
	}
	if err := e.applyRelay(ctx); errors.Is(err, binlog.ErrOutOfOrder) {
		return fmt.Errorf("%w, so this copy needs a clone%s", err, e.acceptLossAdvice())
	} else if err != nil {
		return err
	}
	applied, err := e.adminConn.AppliedPosition(ctx)
	if err == nil && !applied.Covers(was.Received) {
		err = fmt.Errorf("the mirror has acknowledged transactions up to %v, but its relay log ends at %v", was.Received,
			applied)
	}
	return err
}

// stopApplier stops an applier at its last GTID. It returns errNotApplying if the statement did not run, or if the
// relay log may go on.
func (e *Engine) stopApplier(ctx context.Context) error {
	if err := e.adminConn.ExecAll(ctx, "stop slave sql_thread"); err != nil {
		return err
	}
	logged, applied, err := e.adminConn.GTIDState(ctx)
	if err != nil {
		return err
	}
	at, err := e.adminConn.ReplicaStatus(ctx)
	if err != nil {
		return err
	}
	for domain, g := range at.Received {
		if g.Sequence < applied[domain].Sequence { // An old GTID came last, so the applier had only seemed to be done.
			return errNotApplying
		}
	}
	if !binlog.MayBeUnexecuted(applied, logged.End()) {
		return nil
	}
	if !e.provesExecuted(ctx, applied, logged.End()) {
		return errNotApplying
	}
	return nil
}

// hasRelayLog reports whether a standby has relay log files. A server that has lost master.info ignores them.
func (e *Engine) hasRelayLog() bool {
	was := e.inst.ReadMeta()
	files, err := binlog.Files(was.Relay)
	return (was.Role == instance.WasMirror || e.inst.LossAccepted(was)) && (err != nil || len(files) > 0)
}

// salvageRelayLog applies as much of the relay log as possible after an administrator has accepted data loss. It resets
// the binlog first: after a power loss the binlog may have transactions that the tables lack, and the server would
// reject them in the relay log.
func (e *Engine) salvageRelayLog(ctx context.Context) error {
	if err := e.resetBinlog(ctx); err != nil {
		return err
	}
	if err := e.applyRelay(ctx); err != nil {
		if ctx.Err() != nil {
			return err
		}
		e.log.WarnContext(ctx, "the relay log was only partly applied; continuing because data loss was accepted",
			slog.Any("error", err))
	}
	return nil
}

// killIOThread kills the replication I/O thread. STOP SLAVE would take a second or more if the primary is unreachable,
// because the thread connects to it once more. KILL closes the connection before it returns, which is all that
// matters.
//
// The thread must not be restarted, because that would delete the relay log.
func (e *Engine) killIOThread(ctx context.Context) error {
	all, err := e.adminConn.ProcessList(ctx)
	if err != nil {
		return fmt.Errorf("kill the replication I/O thread: %w", err)
	}
	for _, found := range all {
		if found["command"] != "Slave_IO" {
			continue
		}
		if err := e.adminConn.Kill(ctx, found["id"]); err != nil {
			return fmt.Errorf("kill the replication I/O thread: %w", err)
		}
	}
	return nil
}
