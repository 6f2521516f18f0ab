//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// ANALYZE, OPTIMIZE or FLUSH on a mirror creates an errant transaction, which takes the sequence number of the
// primary's next one. The mirror then stops applying but keeps acknowledging. Its rows are unchanged, so the
// engine resets its binlog and resumes from the same position.

// errWritten means that a client has changed data on a mirror.
var errWritten = errors.New("a client has written to this mirror")

// stoppedByErrant reports whether an errant transaction has stopped the applier, which a promotion repairs. Without
// one the binlog is not ahead of the applier, and the same error means that the primary has sent an old GTID.
func (e *Engine) stoppedByErrant(at sqlconn.ReplicaStatus, found sqlconn.Row) bool {
	logged, applied, err := sqlconn.GTIDStateIn(found)
	return err == nil && at.ApplyCode == sqlconn.CodeOutOfOrder && (!applied.Covers(logged.End()) || e.promoting.Load())
}

// discardErrant removes errant transactions from the binlog. Replication must be stopped.
func (e *Engine) discardErrant(ctx context.Context, relay binlog.Relay) error {
	found, err := e.adminConn.QueryRow(ctx, `select @@global.server_id as id, @@global.gtid_binlog_state as history,
		@@global.gtid_slave_pos as applied, @@global.log_bin_basename as base`)
	if err != nil {
		return err
	}
	logged, applied, err := sqlconn.GTIDStateIn(found)
	if err != nil {
		return err
	}
	replicated := binlog.History{}
	for from, number := range logged {
		switch last := applied[from.Domain].Sequence; {
		case fmt.Sprint(from.Server) == found["id"]:
		case number <= last || relay.Has(binlog.GTID{Domain: from.Domain, Server: from.Server, Sequence: number}):
			replicated[from] = number
		default: // Written locally under an earlier run's server ID.
			replicated[from] = last
		}
	}
	if maps.Equal(logged, replicated) {
		return nil
	}
	files, err := binlog.Files(e.inst.ResolveLog(found["base"]))
	if err != nil {
		return err
	}
	own, err := binlog.FindMissing(files, replicated)
	purged := !replicated.HasAll(own.Before)
	if err != nil || (len(own.Transactions) == 0 && !purged) {
		return err
	}
	// The replicated transactions stay in the tables, so only the errant ones need proof.
	what, err := own.FirstWrite()
	if err != nil {
		return err
	}
	if purged && what == "" {
		what = "its binlog no longer shows what the transactions up to " + own.Before.String() + " changed"
	}
	if (datadir.Evidence{NoUniqueCommits: what == ""}).Verdict() != datadir.Delete {
		return errors.Join(fmt.Errorf("%w: %s", errWritten, what),
			e.inst.UpdateMeta(func(n *instance.Meta) { n.Written = true }))
	}
	e.log.WarnContext(ctx, "statements that change no rows were run on this mirror; its binary log is reset",
		slog.Int("transactions", len(own.Transactions)), slog.String("first", own.Transactions[0].String()))
	return e.restartBinlog(ctx, replicated, applied)
}

// resetBinlog deletes a mirror's binlog, and starts a new one at the position in its tables.
func (e *Engine) resetBinlog(ctx context.Context) error {
	logged, applied, err := e.adminConn.GTIDState(ctx)
	if err != nil {
		return err
	}
	return e.restartBinlog(ctx, logged, applied)
}

// restartBinlog replaces the binlog with an empty one that continues a history at a position. Without the history,
// this copy would appear to lack all earlier branches.
func (e *Engine) restartBinlog(ctx context.Context, history binlog.History, at binlog.Position) error {
	if was := e.inst.ReadMeta(); was.Begin == "" { // A clone's binlog has nothing to keep.
		if err := e.keepBinlog(ctx, was.Binlog, linkOrMove); err != nil {
			return err
		}
	}
	if err := e.deleteBinlog(ctx); err != nil {
		return err
	}
	if err := e.execWithoutReaders(ctx, "set global gtid_binlog_state = ?", history.UpTo(at).String()); err != nil {
		return err
	}
	return e.adminConn.Exec(ctx, "set global gtid_slave_pos = ?", at.String())
}

// deleteBinlog deletes a mirror's binlog and records which downstream replicas lose their position.
func (e *Engine) deleteBinlog(ctx context.Context) error {
	all, err := e.adminConn.ProcessList(ctx)
	if err != nil {
		return err
	}
	var readers []string
	for _, found := range all {
		if found.IsBinlogDump() && !e.accounts().Contains(found["user"]) {
			readers = append(readers, found.ClientName())
		}
	}
	if len(readers) > 0 {
		cutOff := strings.Join(readers, "\n")
		e.log.WarnContext(ctx, "replicas of this mirror lose their position", slog.Any("replicas", readers))
		if err := e.inst.UpdateMeta(func(n *instance.Meta) {
			n.CutOff, n.CutOffAt = cutOff,
				clock.Now().Unix()
		}); err != nil {
			e.log.WarnContext(ctx, "could not record the disconnected replicas", slog.Any("error", err))
		}
	}
	// The statement waits for the next redo log flush, which innodb_flush_log_at_timeout may delay for a long time.
	reset := make(chan error, 1)
	go func() { reset <- e.execWithoutReaders(ctx, "reset master") }()
	ticker := time.NewTicker(flushInterval)
	defer ticker.Stop()
	for {
		select {
		case err := <-reset:
			return err
		case <-ticker.C:
			_ = e.killConn.ExecAll(ctx, "flush local engine logs") // Without it the reset only takes longer.
		}
	}
}

const (
	// flushInterval is how often InnoDB's log is flushed while RESET MASTER waits.
	flushInterval = 100 * time.Millisecond
	// readerExitTimeout is how long killed readers of the binlog may take to exit.
	readerExitTimeout = 10 * time.Second
)

// execWithoutReaders runs a statement that deletes the binlog, after it has killed the dump threads. They would stay on
// a deleted file and silently send nothing.
func (e *Engine) execWithoutReaders(ctx context.Context, text string, args ...any) error {
	return retryWhileInUse(ctx, func() error {
		if err := e.killAllDumps(ctx); err != nil {
			return err
		}
		return e.adminConn.Exec(ctx, text, args...)
	})
}

// retryWhileInUse repeats a reset of the binlog, which MariaDB 12.3 refuses until the last reader has exited.
func retryWhileInUse(ctx context.Context, reset func() error) error {
	const codeInUse, retryDelay = 4243, 20 * time.Millisecond // ER_BINLOG_IN_USE
	for began := clock.Now(); ; {
		err := reset()
		if !sqlconn.HasCode(err, codeInUse) || clock.Since(began) >= readerExitTimeout {
			return err
		}
		if err := clock.Sleep(ctx, retryDelay); err != nil {
			return err
		}
	}
}

// decodeBinlog writes mariadb-binlog's output for the missing transactions.
func (e *Engine) decodeBinlog(ctx context.Context, m binlog.Missing, out io.Writer) error {
	if len(m.Transactions) == 0 {
		return nil
	}
	args := []string{"--no-defaults", "--verbose"}
	if start := m.Start(); len(start) > 0 {
		// Strict mode fails if one of the domains has no later transaction.
		args = append(args, "--skip-gtid-strict-mode", "--start-position="+start.String())
	}
	cmd, err := e.inst.Command(ctx, instance.BinlogProgram, append(args, m.Files...)...)
	if err != nil {
		return err
	}
	var output strings.Builder
	cmd.Stdout = out
	cmd.Stderr = &output
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w: %s", instance.BinlogProgram, err, instance.LastLines(output.String()))
	}
	return nil
}
