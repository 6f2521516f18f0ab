//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// A mirror whose replication threads have stopped may have acknowledged commits in its relay log only, and START SLAVE
// in GTID mode deletes that log: it counts on the primary to send everything again. The primary may be gone. So the
// engine finds the pending transactions in the files, and points the server's own applier at them by file and offset.
//
// Piping the files through mariadb-binlog is no substitute: it drops the rows of a transaction that spans two files,
// and the server records the GTID all the same.

// readRelay finds the transactions that are not applied yet.
func (e *Engine) readRelay(ctx context.Context) (binlog.Relay, error) {
	applied, err := e.adminConn.AppliedPosition(ctx)
	if err != nil {
		return binlog.Relay{}, err
	}
	found, err := e.adminConn.QueryRow(ctx, "select @@global.relay_log_index as name")
	if err != nil {
		return binlog.Relay{}, err
	}
	paths, err := e.inst.RelayFiles(found["name"])
	if err != nil {
		return binlog.Relay{}, err
	}
	if len(paths) == 0 && e.hasRelayLog() {
		return binlog.Relay{}, fmt.Errorf("%s is empty; stop the server, and the agent will rebuild it", found["name"])
	}
	l, err := binlog.ReadRelay(paths, applied)
	if errors.Is(err, binlog.ErrOutOfOrder) && e.inst.ReadMeta().Role == "" {
		e.log.WarnContext(ctx, "skipping transactions, because data loss was accepted", slog.Any("error", err))
		return l, nil
	}
	return l, err
}

// applyRelay applies what a mirror with stopped replication threads has received. It may be repeated.
func (e *Engine) applyRelay(ctx context.Context) error {
	if err := e.replayRelay(ctx); err != nil {
		return fmt.Errorf("apply the relay log: %w", err)
	}
	return nil
}

func (e *Engine) replayRelay(ctx context.Context) error {
	before, err := e.adminConn.AppliedPosition(ctx)
	if err != nil {
		return err
	}
	l, err := e.readRelay(ctx)
	if err != nil {
		return err
	}
	if err := e.discardErrant(ctx, l); err != nil {
		return err
	}
	// DDL and the record of its GTID are not atomic: after a crash the binary log may be ahead.
	if err := e.advanceToBinlog(ctx, l); err != nil {
		return err
	}
	rewound, err := e.rewindUnexecuted(ctx, l)
	if err != nil {
		return err
	}
	applied, err := e.adminConn.AppliedPosition(ctx)
	if err == nil && (rewound || !before.Covers(applied)) {
		l, err = e.readRelay(ctx)
	}
	if err != nil || len(l.Pending) == 0 {
		return err
	}
	began := clock.Now()
	restore, err := e.liftLimits(ctx)
	if err != nil {
		return err
	}
	defer restore()
	for _, run := range l.Runs {
		if err := e.applyRun(ctx, l.Files, run); err != nil {
			return err
		}
		if rewound, err := e.rewindUnexecuted(ctx, l); err != nil {
			return err
		} else if rewound {
			return errors.New("the applier stopped before it had executed its last statement")
		}
	}
	e.log.InfoContext(ctx, "applied the relay log", slog.Int("transactions", len(l.Pending)),
		slog.String("last", l.Pending[len(l.Pending)-1].String()), slog.Duration("took", clock.Since(began)))
	return nil
}

// rewindUnexecuted takes back the GTID of a statement that the applier has recorded but not executed, and reports
// whether there was one. Replication must be stopped.
func (e *Engine) rewindUnexecuted(ctx context.Context, relay binlog.Relay) (bool, error) {
	logged, applied, err := e.adminConn.GTIDState(ctx)
	if err != nil {
		return false, err
	}
	executed := relay.Executed(applied, logged.End())
	if executed.Covers(applied) || e.inst.ReadMeta().Filtered != "" { // The binlog omits what a filter has skipped.
		return false, nil
	}
	return true, e.adminConn.Exec(ctx, "set global gtid_slave_pos = ?", executed.String())
}

// provesExecuted reports whether the applier has run its last statement although the binlog ends just before it. An
// unreadable or purged relay log proves nothing. But only a serial applier records a GTID early, and a filter shortens
// the binlog too.
func (e *Engine) provesExecuted(ctx context.Context, applied, logged binlog.Position) bool {
	relay, errRelay := e.readRelay(ctx)
	if !relay.Executed(applied, logged).Covers(applied) {
		return false
	}
	if was := e.inst.ReadMeta(); (errRelay == nil && !hasPurgedUnproved(was)) || was.Filtered != "" {
		return true
	}
	settings, err := e.adminConn.RelaySettings(ctx)
	return err == nil && settings.Parallel
}

// applyRun has the server apply consecutive transactions of its relay log.
func (e *Engine) applyRun(ctx context.Context, files []string, run []binlog.Transaction) error {
	start := run[0].Start
	end := run[len(run)-1].End
	wanted := binlog.Position{}
	for _, t := range run {
		wanted.Advance(t.GTID)
	}
	// Specifying a relay log position keeps CHANGE MASTER from deleting the relay log.
	text := "change master to master_use_gtid = no, master_delay = 0, relay_log_file = ?, relay_log_pos = ?"
	if at, err := e.adminConn.ReplicaStatus(ctx); err != nil {
		return err
	} else if !at.Configured {
		text += ", master_host = 'localhost'" // The applier needs a name. Nothing connects to it.
	}
	if err := e.adminConn.Exec(ctx, text, filepath.Base(files[start.File]), start.Offset); err != nil {
		return err
	}
	if err := e.adminConn.Exec(ctx, "start slave sql_thread until relay_log_file = ?, relay_log_pos = ?",
		filepath.Base(files[end.File]), end.Offset); err != nil {
		return err
	}
	return errors.Join(e.awaitApplied(ctx, wanted), e.adminConn.ExecAll(ctx, "stop slave"))
}

// advanceToBinlog advances gtid_slave_pos to the end of the binlog, because client transactions advance only the binlog
// position. Replication must be stopped.
func (e *Engine) advanceToBinlog(ctx context.Context, relay binlog.Relay) error {
	found, err := e.adminConn.QueryRow(ctx,
		"select @@global.gtid_binlog_pos as logged, @@global.gtid_slave_pos as applied")
	if err != nil {
		return err
	}
	logged, errLogged := binlog.ParsePosition(found["logged"])
	applied, errApplied := binlog.ParsePosition(found["applied"])
	if err := errors.Join(errLogged, errApplied, relay.CheckSkippable(logged)); err != nil || applied.Covers(logged) {
		return err
	}
	for domain, g := range applied {
		if _, there := logged[domain]; !there {
			logged[domain] = g
		}
	}
	return e.adminConn.Exec(ctx, "set global gtid_slave_pos = ?", logged.String())
}
