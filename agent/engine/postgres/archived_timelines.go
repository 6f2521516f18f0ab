//go:build linux

package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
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
	// archiveScanInterval is long because each scan runs the administrator's command.
	archiveScanInterval = time.Minute
	// archiveScanTimeout bounds one scan. Timelines that it does not reach stay unknown.
	archiveScanTimeout = 3 * time.Second
	// maxArchivedTimelines limits how many consecutive timelines one scan fetches.
	maxArchivedTimelines = 100
)

// archivedTimelines holds, by timeline ID, the history files that are in the archive but not in the local WAL.
type archivedTimelines struct {
	mu        sync.Mutex
	run       string
	scannedAt time.Time
	files     map[uint32]string
}

// refreshArchivedTimelines scans the archive for timeline IDs in use. It returns no warnings, but runs as a warning
// source because it may be slow.
func (e *Engine) refreshArchivedTimelines(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc,
) []engine.Warning {
	t := &e.archived
	t.mu.Lock()
	due := t.run != r.ID || clock.Now().Sub(t.scannedAt) >= archiveScanInterval
	t.mu.Unlock()
	if !due {
		return nil
	}
	files, err := e.scanArchive(ctx, ask)
	if err != nil {
		e.log.DebugContext(ctx, "could not list the timelines in the archive", slog.Any("error", err))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.run, t.scannedAt, t.files = r.ID, clock.Now(), files
	return nil
}

func (e *Engine) scanArchive(ctx context.Context, ask sqlconn.QueryFunc) (map[uint32]string, error) {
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
	ctx, cancel := context.WithTimeout(ctx, archiveScanTimeout)
	defer cancel()
	files := map[uint32]string{}
	for n := uint32(timeline) + 1; n <= uint32(timeline)+maxArchivedTimelines; n++ {
		text, err := e.restoreFromArchive(ctx, rows[0].Text(0), pgwal.HistoryName(n))
		if err != nil || text == "" {
			return files, err
		}
		files[n] = text
	}
	return files, nil
}

// restoreFromArchive runs restore_command as PostgreSQL does, in the data directory and as its owner. It returns ""
// for a file that the archive does not have.
func (e *Engine) restoreFromArchive(ctx context.Context, command, name string) (string, error) {
	const place = pgconf.AgentDir + "/from_archive"
	defer func() { _ = os.Remove(e.inst.Path(place)) }()
	text := strings.NewReplacer("%%", "%", "%f", name, "%p", place, "%r", strings.Repeat("0", 24)).Replace(command)
	runtime.LockOSThread() // Pdeathsig is tied to the thread that started the child.
	defer runtime.UnlockOSThread()
	cmd := e.inst.Command(ctx, "sh", "-c", text)
	cmd.Path, cmd.Dir = "/bin/sh", e.cfg.DataDir
	err := cmd.Run()
	if ctx.Err() != nil {
		return "", fmt.Errorf("restore_command timed out after %v", archiveScanTimeout)
	}
	if err != nil {
		return "", nil // A nonzero exit means that the file does not exist.
	}
	found, err := os.ReadFile(e.inst.Path(place))
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	return string(found), err
}

// reserveTimelines makes the next promotion choose an unused timeline ID. It omits a timeline that branches at or
// after the end of this standby's WAL, because the standby would follow it.
func (e *Engine) reserveTimelines(ctx context.Context, r *postmaster.Run) error {
	t := &e.archived
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.run != r.ID || len(t.files) == 0 {
		return nil
	}
	rows, err := e.actionConn.Query(ctx, r, "select pg_last_wal_replay_lsn()")
	if err != nil {
		return err
	}
	end, err := pgwal.ParseLSN(rows[0].Text(0))
	if err != nil {
		return err
	}
	files, err := owner.Open(e.inst.Path("pg_wal"), e.user) // It may be a link to another disk.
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
		e.log.InfoContext(ctx, "skipping a timeline ID that the archive already uses", slog.Uint64("timeline", uint64(n)))
	}
	return nil
}

// reservedMark is the comment that starts each history file written by reserveTimelines.
const reservedMark = "# witness-agent: taken in the archive\n"

// dropReservedTimelines removes the history files of an interrupted promotion. A standby recovers towards the
// newest timeline, and would wait forever for a foreign one's WAL. Files below its own timeline stay, because
// mirrors request them.
func (e *Engine) dropReservedTimelines(ctx context.Context) error {
	c, err := e.inst.ReadControl(ctx, e.cfg.DataDir)
	if err != nil {
		return err
	}
	files, err := owner.Open(e.inst.Path("pg_wal"), e.user)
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
