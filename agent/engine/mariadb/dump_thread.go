//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// The binlog dump thread can be alive but stuck. After RESET MASTER it stays on the deleted file and sends only
// heartbeats, while the mirror appears to be ahead of its primary.

// dumpStallTimeout is how long commits may wait while the mirror receives nothing and still counts as attached.
const dumpStallTimeout = 2 * time.Second

// acknowledgmentDelay is how long they wait before the engine checks whether the mirror has them already.
const acknowledgmentDelay = 200 * time.Millisecond

// resetGap is how many sequence numbers are skipped after a RESET MASTER.
const resetGap = 1_000_000

// recordInterval is the least time between two writes of Meta.Logged. It also keeps the first out of a failover.
const recordInterval = time.Second

// dumpWatch tracks the binlog dump thread. Only the health check uses it, and those never overlap.
type dumpWatch struct {
	run      string
	logged   binlog.Position // the end of the primary's binlog at the last poll
	recorded time.Time       // when the run was first seen, or recordLogged last wrote
	readTo   string          // the mirror's place in the binlog at the last poll
	progress string
	since    time.Time // when progress last changed, or no commit waited
}

// detectBinlogReset detects a reset of the primary's binlog, and keeps the mirror from resuming at a reused GTID.
func (e *Engine) detectBinlogReset(
	ctx context.Context, r *process.Run, term uint32, logged binlog.Position, all []sqlconn.Row,
) {
	w := &e.dump
	before := w.logged
	if w.run != r.ID {
		*w, before = dumpWatch{run: r.ID, recorded: clock.Now()}, e.readLogged(term)
	}
	// Check only the agent's GTID domain, because an administrator may delete others.
	w.logged = logged
	if logged[0].Sequence >= before[0].Sequence {
		e.recordLogged(ctx, r, binlog.GTID{Server: term, Sequence: logged[0].Sequence})
		return
	}
	e.log.WarnContext(ctx, "the primary's binary log was reset; the mirror will be cloned",
		slog.String("before", before.String()), slog.String("now", logged.String()))
	// The mirror's position then lies in a gap of the log, which the server refuses in gtid_strict_mode.
	e.inNewSession(ctx, r, "skip the numbers of the deleted log", func(ctx context.Context, s *sqlconn.Session) error {
		return errors.Join(killDumps(ctx, s, all, e.accounts().Contains),
			s.Exec(ctx, "set session gtid_seq_no = ?", before[0].Sequence+resetGap),
			s.TouchRow(ctx, sqlconn.RowReset, ""))
	})
}

// readLogged returns a position that the binlog has reached in this term, or nil.
func (e *Engine) readLogged(term uint32) binlog.Position {
	if at, err := binlog.ParsePosition(e.inst.ReadMeta().Logged); err == nil && at[0].Server == term {
		return at
	}
	return nil
}

// recordLogged saves the end of the binlog whenever it has doubled or used a tenth of resetGap. Without it, a reset
// while no agent runs would leave the numbers below the pair's mark, which never goes down (rule R27). The mirror's
// position is no substitute: it is also ahead of a primary that was reverted to a snapshot.
func (e *Engine) recordLogged(ctx context.Context, r *process.Run, end binlog.GTID) {
	if clock.Since(e.dump.recorded) < recordInterval {
		return
	}
	if last := e.readLogged(end.Server)[0].Sequence; end.Sequence <= last+min(last, resetGap/10) {
		return
	}
	e.dump.recorded = clock.Now()
	e.tasks.Go(ctx, r.Gone, func(ctx context.Context) { // The disk may hang.
		if err := e.inst.UpdateMeta(func(n *instance.Meta) {
			if n.Role == instance.WasPrimary {
				n.Logged = end.String()
			}
		}); err != nil {
			e.log.WarnContext(ctx, "could not record the binlog position", slog.Any("error", err))
		}
	})
}

// dumpStuck reports whether commits have waited too long for a mirror that is reachable but receives nothing. If so, it
// closes the replication connection, so that the mirror reconnects and gets the actual error.
func (e *Engine) dumpStuck(
	ctx context.Context, r *process.Run, mirror sqlconn.ReplicaStatus, status sqlconn.SemiSyncStatus, all []sqlconn.Row,
) bool {
	// A new connection starts with the full limit.
	w := &e.dump
	progress := fmt.Sprint(mirror.ReadTo, status.Acknowledged, sqlconn.BinlogReadersIn(all, e.accounts()).Own)
	if progress != w.progress || !slices.ContainsFunc(all, sqlconn.Row.WaitsForMirror) || !mirror.Receiving {
		w.progress = progress
		w.since = clock.Now()
	}
	if clock.Since(w.since) >= acknowledgmentDelay && mirror.Acknowledging && !mirror.Replica {
		if err := e.repeatAcknowledgment(ctx, mirror); err != nil && ctx.Err() == nil {
			e.log.WarnContext(ctx, "commits may wait although the mirror has them", slog.Any("error", err))
		}
	}
	// One large event shows no progress until it has arrived.
	if clock.Since(w.since) < dumpStallTimeout || slices.ContainsFunc(all, func(s sqlconn.Row) bool {
		return s.IsBinlogDump() && e.accounts().IsMirror(s["user"]) && s["state"] == "Writing to net"
	}) {
		return false
	}
	e.inNewSession(ctx, r, "close the mirror's connection", func(ctx context.Context, s *sqlconn.Session) error {
		return killDumps(ctx, s, all, e.accounts().IsMirror)
	})
	return true
}

// repeatAcknowledgment completes the waiting commits if the mirror has the whole binlog. A mirror acknowledges only
// what arrives on its present connection, but may have received those commits earlier, as a replica. Later commits
// queue behind them without reaching the binlog, so a strict pair would wait forever.
func (e *Engine) repeatAcknowledgment(ctx context.Context, mirror sqlconn.ReplicaStatus) error {
	ctx, cancel := context.WithTimeout(ctx, quickQueryTimeout)
	defer cancel()
	// The highest number in the directory may be a stray file, for which the server would ignore the acknowledgment.
	// SHOW MASTER STATUS would block behind the waiting commits.
	current, err := e.pollConn.QueryRow(ctx, "show global status like 'Binlog_snapshot_file'")
	if err != nil || current["value"] == "" {
		return err
	}
	last, err := os.Stat(filepath.Join(filepath.Dir(e.inst.ReadMeta().Binlog), current["value"]))
	if err != nil {
		return err
	}
	// Read after the size, the position includes every transaction in those bytes.
	found, err := e.pollConn.QueryRow(ctx, "select @@global.gtid_binlog_pos as position")
	if err != nil {
		return err
	}
	logged, err := binlog.ParsePosition(found["position"])
	if err != nil || len(logged) == 0 {
		return err
	}
	for domain, g := range logged {
		if mirror.Received[domain] != g {
			return nil
		}
	}
	e.log.InfoContext(ctx, "completing commits that the mirror has received", slog.String("position", logged.String()))
	return e.inst.Acknowledge(ctx, last.Name(), uint32(min(last.Size(), math.MaxUint32)))
}

// closeReplacedDumps closes the earlier connection of a standby that has reconnected. The server only marks that dump
// thread as killed, and makes the new one wait for its end. If the standby's former address is gone, the thread would
// stay in its write until net_write_timeout, a minute by default.
func (e *Engine) closeReplacedDumps(ctx context.Context, r *process.Run, all []sqlconn.Row) {
	for _, found := range all {
		if found["command"] == "Killed" && found["state"] == "Writing to net" && e.accounts().Contains(found["user"]) {
			e.inNewSession(ctx, r, "close a replaced connection", func(ctx context.Context, s *sqlconn.Session) error {
				return s.Kill(ctx, found["id"])
			})
		}
	}
}

// killDumps terminates the dump threads whose accounts chosen selects.
func killDumps(ctx context.Context, s *sqlconn.Session, all []sqlconn.Row, chosen func(user string) bool) (err error) {
	for _, found := range all {
		if found.IsBinlogDump() && chosen(found["user"]) {
			err = errors.Join(err, s.Kill(ctx, found["id"]))
		}
	}
	return err
}

// inNewSession runs work in the background and logs its failure.
func (e *Engine) inNewSession(ctx context.Context, r *process.Run, doing string, work sqlconn.Func) {
	e.tasks.Go(ctx, r.Gone, func(ctx context.Context) {
		if err := e.inst.WithSession(ctx, work); err != nil && ctx.Err() == nil {
			e.log.WarnContext(ctx, "background work failed", slog.String("doing", doing), slog.Any("error", err))
		}
	})
}
