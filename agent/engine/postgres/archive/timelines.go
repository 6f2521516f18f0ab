//go:build linux

package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// At a promotion PostgreSQL uses restore_command to find an unused timeline ID. A test restore may have left a timeline
// in a shared archive; a primary that reused its ID could never archive again and would fill its disk. The agent's
// standbys have no restore_command, because it could mislead them or hang a promotion. The agent therefore runs the
// command in the background, and puts placeholders into pg_wal before a promotion. It skips the IDs that the pair's
// other hosts may have used in the same way.

const (
	// scanInterval is long because each scan runs the administrator's command.
	scanInterval = time.Minute
	// scanTimeout bounds one scan. Timelines that it does not reach stay unknown.
	scanTimeout = 3 * time.Second
	// maxArchivedTimelines limits how many consecutive timelines one scan fetches.
	maxArchivedTimelines = 100
)

// Timelines keeps a promotion from taking a timeline ID that is in use.
type Timelines struct {
	Inst *instance.Instance

	scanning sync.Mutex // held during a scan

	mu        sync.Mutex
	run       string
	scannedAt time.Time
	highest   uint32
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

// Scan reads the history files that follow a standby's own timeline, and returns the last one's ID or 0.
func (t *Timelines) Scan(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) uint32 {
	t.scanning.Lock()
	defer t.scanning.Unlock()
	found, err := t.scanArchive(ctx, ask)
	if err != nil {
		t.Inst.Log.DebugContext(ctx, "could not list the timelines in the archive", slog.Any("error", err))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.run = r.ID
	t.scannedAt = clock.Now()
	t.highest = max(t.highest, found)
	return found
}

func (t *Timelines) scanArchive(ctx context.Context, ask sqlconn.QueryFunc) (uint32, error) {
	// Use the last non-empty value, because the agent's own is empty.
	rows, err := ask(ctx, `select setting, (select timeline_id from pg_control_checkpoint()) from pg_file_settings
		where name = 'restore_command' and setting <> '' and pg_is_in_recovery() order by seqno desc limit 1`)
	if err != nil || len(rows) == 0 {
		return 0, err
	}
	timeline, err := strconv.ParseUint(rows[0].Text(1), 10, 32)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	found := uint32(0)
	source := Source{Inst: t.Inst, Command: rows[0].Text(0), Dir: t.Inst.Cfg.DataDir}
	for n := uint32(timeline) + 1; n <= uint32(timeline)+maxArchivedTimelines; n++ {
		text, err := source.readFile(ctx, pgwal.HistoryName(n))
		if err != nil || len(text) == 0 {
			return found, ctx.Err() // A nonzero exit means that the file does not exist.
		}
		found = n
	}
	return found, nil
}

// Highest returns the highest timeline ID that is known to be taken although pg_wal may not show it, or 0.
func (t *Timelines) Highest() uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.highest
}

func (t *Timelines) noteTaken(timeline uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.highest = max(t.highest, timeline)
}

const (
	// reservedMark is the comment that starts each history file written by Reserve. Earlier releases know it too.
	reservedMark = "# witness-agent: taken in the archive\n"
	// placeholder is the history of a skipped timeline. It branches before any WAL, so no server can follow it. Barman
	// rejects a history file without an entry.
	placeholder = reservedMark + "1\t0/1\tskipped, because another server may have used this ID\n"
	// maxSkipped limits the files that one promotion writes.
	maxSkipped = 10000
)

// Reserve makes a standby's promotion choose a timeline ID above used and above the archive's. PostgreSQL takes the
// first ID without a history file. readOwn returns the timeline of the standby's last checkpoint. Clients are waiting,
// so FillSkipped syncs the files afterwards.
func (t *Timelines) Reserve(ctx context.Context, readOwn func() (uint64, error), used uint64) error {
	if used = max(used, uint64(t.Highest())); used <= 1 {
		return nil
	}
	own, err := readOwn()
	if err != nil || used <= own {
		return err
	}
	if used-own > maxSkipped {
		return fmt.Errorf("timeline %d is too far from this server's timeline %d", used, own)
	}
	files, err := dbuser.Open(t.Inst.Path("pg_wal"), t.Inst.User) // It may be a link to another disk.
	if err != nil {
		return err
	}
	defer files.Close()
	for n := own + 1; n <= used; n++ {
		name := pgwal.HistoryName(uint32(n))
		if files.Has(name) {
			continue
		}
		if err := files.Write(name, []byte(placeholder), 0o600, false); err != nil {
			return err
		}
		t.Inst.Log.InfoContext(ctx, "skipping a timeline ID that may be in use", slog.Uint64("timeline", n))
	}
	return nil
}

// DropUnused removes the newest history files of a stopped server while it has no WAL of their timelines. They are
// from an interrupted promotion, or from a primary that this copy could not follow. A standby recovers towards the
// newest timeline, and would fail to start or wait forever. Files below its own timeline stay, because mirrors request
// them.
func (t *Timelines) DropUnused(ctx context.Context) error {
	if filesys.Exists(t.Inst.Path("backup_label")) || filesys.Exists(t.Inst.Path(pgconf.IncompleteFile)) {
		return t.DropReserved(ctx) // Its WAL is still to come.
	}
	return t.dropNewest(ctx, func(dir pgwal.Dir, from pgwal.Point, timeline uint32) (bool, error) {
		last, err := dir.LastTimeline(from)
		return timeline > last, err
	})
}

// DropReserved removes the placeholders of an interrupted promotion, which would hide the primary's history files. The
// server may be running.
func (t *Timelines) DropReserved(ctx context.Context) error {
	return t.dropNewest(ctx, func(dir pgwal.Dir, _ pgwal.Point, timeline uint32) (bool, error) {
		text, err := os.ReadFile(filepath.Join(dir.Path, pgwal.HistoryName(timeline)))
		return bytes.HasPrefix(text, []byte(reservedMark)), err
	})
}

func (t *Timelines) dropNewest(ctx context.Context, unwanted func(pgwal.Dir, pgwal.Point, uint32) (bool, error)) error {
	c, err := t.Inst.ReadControl(ctx, t.Inst.Cfg.DataDir)
	if err != nil {
		return err
	}
	dir := pgwal.Dir{Path: t.Inst.Path("pg_wal"), SegmentSize: c.SegmentSize}
	files, err := dbuser.Open(dir.Path, t.Inst.User)
	if err != nil {
		return err
	}
	defer files.Close()
	own := max(c.Checkpoint.Timeline, c.MinRecovery.Timeline)
	for newest := dir.NewestTimeline(own); newest > own; newest-- {
		if drop, err := unwanted(dir, c.Least(), newest); err != nil || !drop {
			return err
		}
		t.noteTaken(newest)
		// A status that outlived its file would keep a later file of that name from the archive.
		name := pgwal.HistoryName(newest)
		if err := errors.Join(files.Remove("archive_status/"+name+".done"), files.Remove(name)); err != nil {
			return err
		}
	}
	return nil
}
