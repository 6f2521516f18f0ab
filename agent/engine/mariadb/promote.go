//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/process"
)

// Promote makes the instance the primary. The way is the same from every state: everything that was received is
// applied, a commit is seen to be held, and only then clients may write.
func (e *Engine) Promote(ctx context.Context, peer engine.Peer) error {
	e.named(peer)
	return e.turn.Call(ctx, "promote", func(ctx context.Context) error {
		began := now()
		if err := e.usable(); err != nil {
			return err
		}
		if why := e.mayLack(); why != "" {
			return errors.New(why)
		}
		if err := e.prepareServing(ctx); err != nil {
			return err
		}
		r, err := e.running(ctx, false)
		if err != nil {
			return err
		}
		if err := e.assureGate(); err != nil {
			return err
		}
		was, err := e.acting.one(ctx, "select @@global.read_only as closed")
		if err != nil {
			return err
		}
		if was["closed"] == "1" {
			err = e.open(ctx, r)
		} else {
			err = e.adopt(ctx, r)
		}
		if err != nil {
			return err
		}
		e.log.InfoContext(ctx, "promoted", slog.String("run", r.ID), slog.Bool("was_primary", was["closed"] == "0"),
			slog.Duration("took", since(began)))
		return nil
	})
}

// prepareServing makes what a pair needs in a server that serves and has never been in one, before that is restarted:
// if it cannot be made, clients must not be the ones who find out.
func (e *Engine) prepareServing(ctx context.Context) error {
	r, err := e.server()
	if err != nil || r == nil {
		return err
	}
	if err := e.awaitReady(ctx, r); err != nil {
		return err
	}
	found, err := e.acting.one(ctx, "select @@global.read_only as closed, @@global.rpl_semi_sync_master_enabled as held")
	if err != nil || found["closed"] == "1" || found["held"] == "1" {
		return err
	}
	return e.prepare(ctx)
}

// mayLack says why the copy may lack what was acknowledged; "" if it has everything.
func (e *Engine) mayLack() string {
	n := e.readNote()
	accept := "; if the primary never comes back, delete " + e.path(noteFile) + " to go on with what is here"
	if n.Behind {
		return "this copy has not caught up with its primary since it was made or taken back; what it lacks may have been " +
			"acknowledged" + accept
	}
	if e.forgot(n) {
		return "this host has started anew since the mirror followed last, and mirror_sync is memory: the last commits may " +
			"have been in its memory only" + accept
	}
	return ""
}

// forgot says whether the machine has started anew since a mirror had commits in its memory only (relax).
func (e *Engine) forgot(n note) bool {
	boot, err := process.Boot()
	return err == nil && n.Boot != "" && boot != n.Boot
}

// open makes a primary of a copy.
func (e *Engine) open(ctx context.Context, r *process.Run) error {
	if err := e.endReplica(ctx); err != nil {
		return err
	}
	// A commit of this term is told from one of any other by the id.
	if err := e.acting.do(ctx,
		"set global server_id = "+newServerID(),
		"set global rpl_semi_sync_slave_enabled = off",
		// The next commit brings to disk what the mirror has not (see relax).
		"set global sync_binlog = 1",
		"set global innodb_flush_log_at_trx_commit = 1",
	); err != nil {
		return err
	}
	if err := e.prepare(ctx); err != nil {
		return err
	}
	// From here on a crash leaves transactions that nobody may have heard of.
	if err := e.writeNote(func(n *note) { n.Role = wasPrimary }); err != nil {
		return err
	}
	if err := e.holdOrWarn(ctx, r); err != nil {
		return err
	}
	// The commit by which holding was seen has brought all before it to disk.
	if err := e.writeNote(func(n *note) { n.Boot = "" }); err != nil {
		return err
	}
	if err := e.acting.do(ctx, "set global read_only = off"); err != nil {
		return err
	}
	e.forgetLater(ctx, r)
	return e.restoreEvents(ctx)
}

// adopt takes over a primary that serves, without disturbing its clients.
func (e *Engine) adopt(ctx context.Context, r *process.Run) error {
	if err := e.govern(ctx); err != nil {
		return err
	}
	status, err := e.acting.one(ctx, "select @@global.rpl_semi_sync_master_enabled as held")
	if err != nil {
		return err
	}
	if status["held"] == "0" {
		if err := e.prepare(ctx); err != nil {
			return err
		}
	}
	if err := e.writeNote(func(n *note) { n.Role = wasPrimary }); err != nil {
		return err
	}
	return e.holdOrWarn(ctx, r)
}

// holdOrWarn holds commits. Whoever else could confirm them must not keep a pair from its primary: the mirror is then
// not taken as attached, and State says why.
func (e *Engine) holdOrWarn(ctx context.Context, r *process.Run) error {
	err := e.hold(ctx, r)
	if errors.Is(err, errStranger) {
		e.log.ErrorContext(ctx, "commits not held for the mirror", slog.Any("error", err))
		return nil
	}
	return err
}

// govern gives a server that somebody else started the settings that need no restart.
func (e *Engine) govern(ctx context.Context) error {
	for _, s := range fixedSettings() {
		switch s.name {
		case "read_only", "event_scheduler", "skip_slave_start", "log_slave_updates", "rpl_semi_sync_slave_enabled",
			"gtid_domain_id", "relay_log_recovery":
			continue // The role's, or only for a start.
		}
		found, err := e.acting.one(ctx, "select @@global."+s.name+" as value")
		if err != nil {
			return fmt.Errorf("read %s: %w", s.name, err)
		}
		if sameValue(found["value"], s.value) {
			continue
		}
		value := s.value
		if s.name == "binlog_format" || s.name == "binlog_row_image" || s.name == "rpl_semi_sync_master_wait_point" {
			value = "'" + value + "'"
		}
		if err := e.acting.do(ctx, "set global "+s.name+" = "+value); err != nil {
			return err
		}
	}
	return nil
}

// sameValue compares a value as the server shows it with one as an option file has it.
func sameValue(shown, wanted string) bool {
	switch wanted {
	case "ON":
		return shown == "1" || shown == "ON"
	case "OFF":
		return shown == "0" || shown == "OFF"
	}
	return shown == wanted
}

// endReplica applies everything that a copy has received, and leaves its threads as they may be when it takes writes:
// one that received can confirm nothing any more, and one that applied has ended. forgetReplica does the rest.
func (e *Engine) endReplica(ctx context.Context) error {
	// A server that somebody else has started holds commits, and would wait for a mirror with each that it applies.
	if err := e.acting.do(ctx, "set global rpl_semi_sync_master_enabled = off"); err != nil {
		return err
	}
	was, err := e.acting.replica(ctx)
	if role := e.readNote().Role; err != nil || !was.configured || role == wasPrimary || role == handedOver {
		return err // Of a primary only forgetReplica was cut short.
	}
	if was.applying && was.byGTID {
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
		if err := e.acting.do(ctx, "kill connection "+found["id"]); err != nil && !hasCode(err, codeNoThread) {
			return fmt.Errorf("end the thread that receives: %w", err)
		}
	}
	return nil
}

// forgetReplica takes away what a server knows of the primary that it followed.
func (s *session) forgetReplica(ctx context.Context) error {
	return s.do(ctx, "stop slave", "reset slave all")
}

// forgetLater does that while the server serves already.
func (e *Engine) forgetLater(ctx context.Context, r *process.Run) {
	e.background(ctx, r, func(ctx context.Context) {
		s, err := e.local()
		if err == nil {
			defer s.close()
			err = s.forgetReplica(ctx)
		}
		if err != nil && ctx.Err() == nil {
			e.log.WarnContext(ctx, "the new primary still knows whom it followed; run STOP SLAVE; RESET SLAVE ALL",
				slog.Any("error", err))
		}
	})
}
