//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
)

// endReplica applies everything that the mirror has received and makes it safe to accept writes: the I/O thread can no
// longer acknowledge, and the applier has exited. forgetReplica removes the configuration later.
func (e *Engine) endReplica(ctx context.Context) error {
	// After a manual start semi-synchronous replication is on, so each applied transaction would wait for a mirror.
	if err := e.acting.do(ctx, "set global rpl_semi_sync_master_enabled = off"); err != nil {
		return err
	}
	was, err := e.acting.replica(ctx)
	if err != nil || !was.configured {
		return err
	}
	if role := e.readNote().Role; !was.applying && (role == wasPrimary || role == handedOver) {
		return nil // Only forgetReplica was cut short, after its promotion.
	}
	if was.applying && was.byGTID && !was.delayed {
		if err := e.endReceiver(ctx); err != nil {
			return err
		}
		if was, err = e.acting.replica(ctx); err != nil {
			return err
		}
		err = e.awaitApplied(ctx, was.received)
		if err == nil {
			return e.acting.do(ctx, "stop slave sql_thread")
		}
		if !errors.Is(err, errNotApplying) {
			return err
		}
	}
	if err := e.acting.do(ctx, "stop slave"); err != nil {
		return err
	}
	if e.readNote().Role == "" {
		return e.salvage(ctx)
	}
	if was, err = e.acting.replica(ctx); err != nil {
		return err
	}
	if err := e.applyRelay(ctx); err != nil {
		return err
	}
	applied, err := e.acting.applied(ctx)
	if err == nil && !applied.covers(was.received) {
		err = fmt.Errorf("the mirror has acknowledged transactions up to %v, but its relay log ends at %v", was.received,
			applied)
	}
	return err
}

// salvage applies as much of the relay log as possible after an administrator has accepted data loss. It resets the
// binlog first: after a power loss the binlog may have transactions that the tables lack, and the server would
// reject them in the relay log.
func (e *Engine) salvage(ctx context.Context) error {
	if err := e.resetLog(ctx); err != nil {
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

// endReceiver kills the replication I/O thread. STOP SLAVE would take a second or more if the primary is unreachable,
// because the thread connects to it once more. KILL closes the connection before it returns, which is all that
// matters.
//
// The thread must not be restarted, because that would delete the relay log.
func (e *Engine) endReceiver(ctx context.Context) error {
	all, err := e.acting.sessions(ctx)
	if err != nil {
		return fmt.Errorf("kill the replication I/O thread: %w", err)
	}
	for _, found := range all {
		if found["command"] != "Slave_IO" {
			continue
		}
		if err := e.acting.kill(ctx, found["id"]); err != nil {
			return fmt.Errorf("kill the replication I/O thread: %w", err)
		}
	}
	return nil
}

// forgetReplica stops replication and removes its configuration.
func (s *session) forgetReplica(ctx context.Context) error {
	return s.do(ctx, "stop slave", "reset slave all")
}
