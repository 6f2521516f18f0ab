//go:build linux

package checks

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
)

// archiveLate is how long a completed WAL segment may stay unarchived before a warning.
const archiveLate = time.Minute

// archiveSQL reads the primary's archiving backlog. Only completed segments are marked as ready.
const archiveSQL = `select coalesce(a.last_failed_time > coalesce(a.last_archived_time, '-infinity'), false),
	coalesce(a.last_failed_wal, ''), r.files, coalesce(extract(epoch from clock_timestamp() - r.oldest), 0)::bigint
from pg_stat_archiver a, (select count(*) as files, min(modification) as oldest
	from pg_ls_archive_statusdir() where name like '%.ready') r
where current_setting('archive_mode') <> 'off' and not pg_is_in_recovery()`

// ArchiveWarning reports that WAL archiving fails or lags. A standby retains the backlog only as far as its disk
// allows.
func (ch *Checker) ArchiveWarning(
	ctx context.Context, _ *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	rows, err := ask(ctx, archiveSQL)
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	files, _ := strconv.ParseInt(rows[0].Text(2), 10, 64)
	seconds, _ := strconv.ParseInt(rows[0].Text(3), 10, 64)
	text := archiveState{
		failed: rows[0].Bool(0), file: rows[0].Text(1), files: files, oldest: time.Duration(seconds) * time.Second,
		segment: ch.segmentBytes(ctx),
	}.warning()
	if text == "" {
		return nil, nil
	}
	return []engine.Warning{warning.ArchiveFailing.With(
		text, "fix archiving before a switchover; the server log has the output of archive_command")}, nil
}

// segmentBytes returns the WAL segment size, or 0 if it is unknown.
func (ch *Checker) segmentBytes(ctx context.Context) int64 {
	c, err := ch.ReadControl(ctx, ch.Cfg.DataDir)
	if err != nil {
		return 0
	}
	return int64(c.SegmentSize)
}

type archiveState struct {
	failed  bool   // the last attempt failed
	file    string // the file of that attempt
	files   int64  // number of unarchived files
	oldest  time.Duration
	segment int64
}

func (a archiveState) warning() string {
	what := ""
	switch {
	case a.files == 0:
		return ""
	case a.failed:
		what = "archiving fails: archive_command fails for " + a.file
	case a.oldest >= archiveLate:
		what = "archiving hangs, or does not keep up"
	default:
		return ""
	}
	return fmt.Sprintf("%s; %d files (%s) wait, the oldest for %v. A standby keeps them only up to "+
		"max_slot_wal_keep_size", what, a.files, engine.Bytes(a.files*a.segment),
		a.oldest)
}
