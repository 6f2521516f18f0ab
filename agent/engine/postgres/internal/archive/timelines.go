//go:build linux

package archive

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
	"github.com/witnessd/witnessd/internal/clock"
)

// At a promotion PostgreSQL uses restore_command to find an unused timeline ID. A test restore may have left a timeline
// in a shared archive; a primary that reused its ID could never archive again and would fill its disk. The agent's
// standbys have no restore_command, because it could mislead them or hang a promotion. The agent therefore runs the
// command in the background, and puts the history files into pg_wal before a promotion.

const (
	// scanInterval is long because each scan runs the administrator's command.
	scanInterval = time.Minute
	// scanTimeout bounds one scan. Timelines that it does not reach stay unknown.
	scanTimeout = 3 * time.Second
	// maxArchivedTimelines limits how many consecutive timelines one scan fetches.
	maxArchivedTimelines = 100
)

// Timelines holds, by timeline ID, the history files that are in the archive but not in the local WAL.
type Timelines struct {
	Inst *instance.Instance

	scanning sync.Mutex // held during a scan

	mu        sync.Mutex
	run       string
	scannedAt time.Time
	files     map[uint32]string
}

// Refresh scans the archive for timeline IDs in use, unless it has done so recently in this run.
func (t *Timelines) Refresh(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) {
	t.mu.Lock()
	due := t.run != r.ID || clock.Since(t.scannedAt) >= scanInterval
	t.mu.Unlock()
	if due {
		t.Scan(ctx, r, ask)
	}
}

// Scan reads the history files that follow a standby's own timeline.
func (t *Timelines) Scan(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) (found int) {
	t.scanning.Lock()
	defer t.scanning.Unlock()
	files, err := t.scanArchive(ctx, ask)
	if err != nil {
		t.Inst.Log.DebugContext(ctx, "could not list the timelines in the archive", slog.Any("error", err))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.run, t.scannedAt, t.files = r.ID, clock.Now(), files
	return len(files)
}

func (t *Timelines) scanArchive(ctx context.Context, ask sqlconn.QueryFunc) (map[uint32]string, error) {
	// Use the last non-empty value, because the agent's own is empty.
	rows, err := ask(ctx, `select setting, (select timeline_id from pg_control_checkpoint()) from pg_file_settings
		where name = 'restore_command' and setting <> '' and pg_is_in_recovery() order by seqno desc limit 1`)
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	timeline, err := strconv.ParseUint(rows[0].Text(1), 10, 32)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	files, source := map[uint32]string{}, Source{Inst: t.Inst, Command: rows[0].Text(0), Dir: t.Inst.Cfg.DataDir}
	for n := uint32(timeline) + 1; n <= uint32(timeline)+maxArchivedTimelines; n++ {
		text, err := source.readFile(ctx, pgwal.HistoryName(n))
		if err != nil || len(text) == 0 {
			return files, ctx.Err() // A nonzero exit means that the file does not exist.
		}
		files[n] = string(text)
	}
	return files, nil
}

// Reserve makes the next promotion choose an unused timeline ID. It omits a timeline that branches at or
// after the end of this standby's WAL, because the standby would follow it.
func (t *Timelines) Reserve(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.run != r.ID || len(t.files) == 0 {
		return nil
	}
	rows, err := ask(ctx, "select pg_last_wal_replay_lsn()")
	if err != nil {
		return err
	}
	end, err := pgwal.ParseLSN(rows[0].Text(0))
	if err != nil {
		return err
	}
	files, err := owner.Open(t.Inst.Path("pg_wal"), t.Inst.User) // It may be a link to another disk.
	if err != nil {
		return err
	}
	defer files.Close()
	for _, n := range slices.Sorted(maps.Keys(t.files)) {
		name := pgwal.HistoryName(n)
		if files.Has(name) {
			continue
		}
		log, err := pgwal.ParseHistory(t.files[n], pgwal.Point{Timeline: n, At: end})
		if err != nil || len(log) < 2 || log[len(log)-1].Begin >= end {
			return nil // PostgreSQL picks the first free ID. A history file with a higher ID would conflict with it.
		}
		if err := files.Write(name, []byte(reservedMark+t.files[n]), 0o600, false); err != nil {
			return err
		}
		t.Inst.Log.InfoContext(ctx, "skipping a timeline ID that the archive already uses",
			slog.Uint64("timeline", uint64(n)))
	}
	return nil
}

// reservedMark is the comment that starts each history file written by Reserve.
const reservedMark = "# witness-agent: taken in the archive\n"

// DropReserved removes the history files of an interrupted promotion. A standby recovers towards the
// newest timeline, and would wait forever for a foreign one's WAL. Files below its own timeline stay, because
// mirrors request them.
func (t *Timelines) DropReserved(ctx context.Context) error {
	c, err := t.Inst.ReadControl(ctx, t.Inst.Cfg.DataDir)
	if err != nil {
		return err
	}
	files, err := owner.Open(t.Inst.Path("pg_wal"), t.Inst.User)
	if err != nil {
		return err
	}
	defer files.Close()
	own := max(c.Checkpoint.Timeline, c.MinRecovery.Timeline)
	newest := own
	for files.Has(pgwal.HistoryName(newest + 1)) {
		newest++
	}
	for ; newest > own; newest-- {
		name := pgwal.HistoryName(newest)
		text, err := files.Root.ReadFile(name)
		if err != nil {
			return fmt.Errorf("read the newest timeline's history: %w", err)
		}
		if !bytes.HasPrefix(text, []byte(reservedMark)) {
			return nil
		}
		if err := files.Remove(name); err != nil {
			return err
		}
	}
	return nil
}
