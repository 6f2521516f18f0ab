//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
)

// endReplica applies everything that a copy has received, and leaves its threads as they may be when it takes writes:
// one that received can confirm nothing any more, and one that applied has ended. forgetReplica does the rest.
func (e *Engine) endReplica(ctx context.Context) error {
	// A server that somebody else has started holds commits, and would wait for a mirror with each that it applies.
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

// salvage brings a mirror as far as it comes of which a person has said that it goes on with what it has. After a loss
// of power its log may have transactions that its tables lack, and would refuse them when they come from the relay
// log.
func (e *Engine) salvage(ctx context.Context) error {
	if err := e.resetLog(ctx); err != nil {
		return err
	}
	if err := e.applyRelay(ctx); err != nil {
		if ctx.Err() != nil {
			return err
		}
		e.log.WarnContext(ctx, "not all that the mirror had received could be applied; it goes on without the rest, as it "+
			"was told to", slog.Any("error", err))
	}
	return nil
}

// endReceiver ends the thread that receives, from its primary, and confirms. To stop it in order would take a second
// or more where that host is silent: the thread first connects there once more. Killed, it has lost its connection
// when the statement returns, and the rest of its end is nobody's affair.
//
// Nothing starts it again: that would delete what it has received.
func (e *Engine) endReceiver(ctx context.Context) error {
	all, err := e.acting.sessions(ctx)
	if err != nil {
		return fmt.Errorf("end the thread that receives: %w", err)
	}
	for _, found := range all {
		if found["command"] != "Slave_IO" {
			continue
		}
		if err := e.acting.kill(ctx, found["id"]); err != nil {
			return fmt.Errorf("end the thread that receives: %w", err)
		}
	}
	return nil
}

// forgetReplica takes away what a server knows of the primary that it followed.
func (s *session) forgetReplica(ctx context.Context) error {
	return s.do(ctx, "stop slave", "reset slave all")
}
