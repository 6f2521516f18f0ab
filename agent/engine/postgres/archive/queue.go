//go:build linux

package archive

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// timelineSQL is the timeline that a server writes or receives.
const timelineSQL = `case when pg_is_in_recovery() then (select received_tli from pg_stat_wal_receiver)
	else ('x' || left(pg_walfile_name(pg_current_wal_insert_lsn()), 8))::bit(32)::int end`

// failingSQL is the file of the archiver's last attempt, if that has failed, in a query of pg_stat_archiver.
const failingSQL = "case when last_failed_time > coalesce(last_archived_time, '-infinity') then last_failed_wal end"

// listSkipped returns the history files of the IDs below a timeline that are not its ancestors, newest first.
func listSkipped(in *instance.Instance, timeline uint32) ([]string, error) {
	h, err := pgwal.Dir{Path: in.Path("pg_wal")}.ReadHistory(pgwal.Point{Timeline: timeline})
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // An adopted server may lack the file, and then has no ancestors.
	}
	var names []string
	for i := len(h) - 1; i > 0; i-- {
		for n := h[i].Timeline - 1; n > h[i-1].Timeline && len(names) < maxSkipped; n-- {
			names = append(names, pgwal.HistoryName(n))
		}
	}
	return names, err
}

// FillSkipped gives a primary a durable history file for each skipped timeline ID. A standby requests every ID between
// its own timeline and the primary's, and a clone has only the newest file.
func FillSkipped(ctx context.Context, in *instance.Instance, ask sqlconn.QueryFunc) error {
	rows, err := ask(ctx, "select "+timelineSQL)
	if err != nil {
		return err
	}
	names, err := listSkipped(in, uint32(pgconf.WholeNumber(rows[0].Text(0))))
	if len(names) == 0 {
		return err
	}
	wal, err := dbuser.Open(in.Path("pg_wal"), in.User)
	if err != nil {
		return err
	}
	defer wal.Close()
	for _, name := range names {
		text, err := wal.Root.ReadFile(name)
		if errors.Is(err, fs.ErrNotExist) || (err == nil && !strings.HasSuffix(string(text), "\n")) {
			err = wal.Write(name, []byte(placeholder), 0o600, true)
		} else {
			err = wal.Sync(name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Queue corrects what a server's archiver sends after a promotion that had a rival, such as a former primary that was
// restarted just before the failover:
//
//   - Both servers archive a .partial file of the same name. The archiver retries the rejected one forever, although
//     the new timeline's first segment has the same WAL.
//   - A restore finds the latest timeline by trying consecutive IDs, so the archive needs a history file for each. Any
//     content will do for an earlier timeline, because the latest file lists all its ancestors.
type Queue struct {
	run      string
	timeline uint32
	// pending has the history files to send once archiving works, and sent those that were queued then.
	pending, sent []string
}

// Repair makes the corrections that are due. It logs failures, and the next call tries again.
func (q *Queue) Repair(ctx context.Context, in *instance.Instance, r *postmaster.Run, ask sqlconn.QueryFunc) {
	rows, err := ask(ctx, "select "+timelineSQL+", "+failingSQL+
		" from pg_stat_archiver, pg_stat_activity where backend_type = 'archiver'")
	if err != nil || len(rows) == 0 || rows[0][0] == nil {
		return // The check for archive_failing reports an error.
	}
	changed, err := q.repair(ctx, in, r.ID, uint32(pgconf.WholeNumber(rows[0].Text(0))), rows[0].Text(1))
	if changed {
		err = errors.Join(err, wakeArchiver(ctx, r, ask))
	}
	if err != nil && ctx.Err() == nil {
		in.Log.WarnContext(ctx, "could not correct the archiver's queue", slog.Any("error", err))
	}
}

func (q *Queue) repair(
	ctx context.Context, in *instance.Instance, run string, timeline uint32, failed string,
) (changed bool, err error) {
	if q.run != run || q.timeline != timeline {
		skipped, err := listSkipped(in, timeline)
		if err != nil {
			return false, err
		}
		*q = Queue{run: run, timeline: timeline, pending: skipped}
	}
	status, err := dbuser.Open(in.Path(statusDir), in.User)
	if err != nil {
		return false, err
	}
	defer status.Close()
	current := pgwal.HistoryName(timeline)
	earlier := strings.HasSuffix(failed, ".history") && failed < current
	if (earlier || strings.HasSuffix(failed, ".partial")) && status.Has(failed+ready) {
		if earlier && !slices.Contains(q.sent, failed) {
			// The whole archive may be unavailable, so the file gets another attempt.
			q.pending = append(q.pending, failed)
			return true, status.Remove(failed + ready)
		}
		in.Log.WarnContext(ctx, "skipping a file that the archive rejects", slog.String("file", failed))
		return true, setStatus(in, failed, ready, done)
	}
	// The current timeline's file goes first, or a restore would take a placeholder for the latest timeline.
	if len(q.pending) == 0 || status.Has(current+ready) || status.Has(failed+ready) {
		return false, nil
	}
	return q.sendPending(ctx, NewSource(in, "", 0), status)
}

// sendPending queues the pending history files that the archive lacks.
func (q *Queue) sendPending(ctx context.Context, s Source, status *dbuser.Files) (changed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	for ; len(q.pending) > 0; q.pending = q.pending[1:] {
		name := q.pending[0]
		text, _ := s.readFile(ctx, name) // A nonzero exit means that the file does not exist.
		if ctx.Err() != nil {
			break
		}
		if len(text) > 0 || (s.Command == "" && status.Has(name+done)) {
			continue
		}
		if err := errors.Join(status.Remove(name+done), status.Write(name+ready, nil, 0o600, true)); err != nil {
			return changed, err
		}
		q.sent = append(q.sent, name)
		changed = true
	}
	return changed, nil
}
