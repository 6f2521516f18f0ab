//go:build linux

package archive

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const (
	// partnerTimeout is how long a new primary waits for the former one to report what it has archived. After a
	// switchover that is usually everything, so the archive sees no duplicate.
	partnerTimeout = 20 * time.Second
	// backfillPollInterval is how often the archiver's progress is read.
	backfillPollInterval = 200 * time.Millisecond
	// archiverAttempts is how often PostgreSQL tries a file before it pauses for a minute.
	archiverAttempts = 3
	// maxRefusals is how often the archive must refuse a segment, and accept another file afterwards, before the segment
	// is given up. An outage of the archive counts only once.
	maxRefusals = 3
	// catchUpTimeout is how long the archiver may work off newer files after a refusal has held it up.
	catchUpTimeout = 10 * time.Second
)

// backfill archives a primary's segments of earlier timelines. It uses PostgreSQL's archiver, because that also serves
// archive_library, and because archive_command may rely on running alone.
type backfill struct {
	server
	keeper  *Keeper
	run     *postmaster.Run
	ask     sqlconn.QueryFunc
	history pgwal.History
	source  Source
}

// inheritedEnd returns where the current timeline's first segment begins.
func (b *backfill) inheritedEnd() pgwal.LSN {
	begin := b.history[len(b.history)-1].Begin
	return begin - begin%pgwal.LSN(b.segmentSize)
}

// isInherited reports whether a restore needs the file to reach the current timeline.
func (b *backfill) isInherited(file walFile) bool {
	return file.begin < b.inheritedEnd() && b.source.findSegment(b.history, file.begin).name == file.name
}

// reopen removes the status of the segments from an LSN on, which the server has marked as archived on receipt. It
// records a gap for those that are gone.
func (b *backfill) reopen(ctx context.Context, from pgwal.LSN) error {
	files, err := listSegments(b.keeper.Inst, b.segmentSize)
	if err != nil {
		return err
	}
	files = slices.DeleteFunc(files, func(f walFile) bool { return f.begin < from || !b.isInherited(f) })
	size := pgwal.LSN(b.segmentSize)
	oldest := b.inheritedEnd()
	for _, file := range slices.Backward(files) {
		if file.begin+size == oldest {
			oldest = file.begin
		}
	}
	if err := changeStatus(b.keeper.Inst, "", files...); err != nil {
		return err
	}
	return b.keeper.updateRecord(b.server, func(r *record) {
		r.Unarchived = 0
		if oldest <= from {
			return
		}
		missing := b.newGap(from, oldest)
		r.Gaps = append(r.Gaps, missing)
		b.keeper.Inst.Log.ErrorContext(ctx, "the archive may lack WAL that this host no longer has",
			slog.String("from", missing.First), slog.String("to", missing.Last))
	})
}

func (b *backfill) newGap(begin, end pgwal.LSN) gap {
	return gap{
		First: b.source.findSegment(b.history, begin).name, Last: b.source.findSegment(b.history, end-1).name,
		End: pgwal.Point{Timeline: b.history[len(b.history)-2].Timeline, At: end},
	}
}

// listPending returns the inherited segments that are neither archived nor queued.
func (b *backfill) listPending() ([]walFile, error) {
	files, err := listSegments(b.keeper.Inst, b.segmentSize)
	return slices.DeleteFunc(files, func(f walFile) bool { return f.status != "" || !b.isInherited(f) }), err
}

// archivePending returns when no segment is pending. The newest goes first, because it is the least likely to be a
// duplicate, and because a former primary that is still archiving begins with the oldest.
func (b *backfill) archivePending(ctx context.Context) error {
	for began := clock.Now(); ; {
		pending, err := b.listPending()
		if err != nil || len(pending) == 0 {
			return err
		}
		newest := pending[len(pending)-1]
		if clock.Since(began) >= partnerTimeout || b.isPushed(newest) {
			err = b.archiveSegment(ctx, newest)
		} else if _, err = b.unblockArchiver(ctx); err == nil {
			err = clock.Sleep(ctx, backfillPollInterval)
		}
		if err != nil {
			return err
		}
	}
}

// isPushed reports whether the partner says that it has archived a segment.
func (b *backfill) isPushed(file walFile) bool {
	pushed := b.keeper.PartnerPushed()
	return slices.ContainsFunc(b.history, func(span pgwal.Span) bool {
		return span.Timeline == pushed.Timeline && file.begin+pgwal.LSN(b.segmentSize) <= min(span.End, pushed.At)
	})
}

// isRestorable reports whether restore_command delivers a segment.
func (b *backfill) isRestorable(ctx context.Context, file walFile) bool {
	ignore := func(*dbuser.Files, string) error { return nil }
	return b.source.withSegment(ctx, b.source.findSegment(b.history, file.begin), ignore) == nil
}

// archiveSegment returns once a segment has the status done.
func (b *backfill) archiveSegment(ctx context.Context, file walFile) error {
	in := b.keeper.Inst
	for range maxRefusals {
		if b.isPushed(file) || b.isRestorable(ctx, file) {
			return changeStatus(in, done, file)
		}
		accepted, err := b.offer(ctx, file)
		if accepted {
			in.Log.InfoContext(ctx, "archived WAL from before the promotion", slog.String("file", file.name))
		}
		if accepted || err != nil {
			return err
		}
		if err := b.awaitOtherFile(ctx); err != nil {
			return err
		}
	}
	return b.skipRefused(ctx, file)
}

// skipRefused gives up a segment and records that. Without restore_command, a second refusal in a row ends the search:
// the former primary has archived in order, and each further duplicate would hold up the archiver again.
func (b *backfill) skipRefused(ctx context.Context, file walFile) error {
	pending, err := b.listPending()
	if err != nil {
		return err
	}
	refused := b.newGap(file.begin, file.begin+pgwal.LSN(b.segmentSize))
	refused.Refused = true
	refused.Unchecked = b.source.Command == ""
	skipped := []walFile{file}
	next := b.source.findSegment(b.history, refused.End.At).name
	err = b.keeper.updateRecord(b.server, func(r *record) {
		last := len(r.Gaps) - 1
		if last < 0 || !r.Gaps[last].Refused || r.Gaps[last].First != next {
			r.Gaps = append(r.Gaps, refused)
			return
		}
		if refused.Unchecked {
			skipped = append(slices.DeleteFunc(pending, func(f walFile) bool { return f.begin >= file.begin }), file)
		}
		r.Gaps[last].First = skipped[0].name
	})
	if err != nil {
		return err
	}
	b.keeper.Inst.Log.WarnContext(ctx, "skipping WAL that the archive rejects",
		slog.String("from", skipped[0].name), slog.String("to", file.name))
	return changeStatus(b.keeper.Inst, done, skipped...)
}

// offer queues a segment, and waits until it is archived or withdrawn.
func (b *backfill) offer(ctx context.Context, file walFile) (accepted bool, err error) {
	in := b.keeper.Inst
	before, err := b.readArchiver(ctx)
	if err != nil {
		return false, err
	}
	if err := errors.Join(changeStatus(in, ready, file), b.wakeArchiver(ctx)); err != nil {
		return false, err
	}
	for filesys.Exists(in.Path(statusDir + "/" + file.name + ready)) {
		now, err := b.readArchiver(ctx)
		if err != nil {
			return false, err
		}
		// The archiver does not notice a withdrawal between its attempts.
		if now.failures-before.failures >= archiverAttempts || now.failures < before.failures {
			switch withdrawn, err := b.unblockArchiver(ctx); {
			case err != nil, withdrawn && now.failing == file.name:
				return false, err
			case withdrawn: // A checkpoint has queued an older duplicate.
				return b.offer(ctx, file)
			}
		}
		if err := clock.Sleep(ctx, backfillPollInterval); err != nil {
			return false, err
		}
	}
	return true, nil
}

// awaitOtherFile waits for proof that the archive works. On an idle server it completes a segment for that.
func (b *backfill) awaitOtherFile(ctx context.Context) error {
	before, err := b.readArchiver(ctx)
	if err != nil {
		return err
	}
	for began := clock.Now(); ; {
		_, errUnblock := b.unblockArchiver(ctx)
		queued, errList := ListReady(b.keeper.Inst)
		now, err := b.readArchiver(ctx)
		if err := errors.Join(errUnblock, errList, err); err != nil {
			return err
		}
		works := now.successes != before.successes
		if works && (len(queued) == 0 || clock.Since(began) >= catchUpTimeout) {
			return nil
		}
		if len(queued) == 0 {
			if _, err := b.ask(ctx, "select pg_switch_wal()"); err != nil {
				return err
			}
		}
		if err := clock.Sleep(ctx, backfillPollInterval); err != nil {
			return err
		}
	}
}

// archiverState is the content of pg_stat_archiver.
type archiverState struct {
	successes, failures int
	failing             string // the file of the last attempt, if that has failed
}

func (b *backfill) readArchiver(ctx context.Context) (archiverState, error) {
	rows, err := b.ask(ctx, "select archived_count % 1000000000, failed_count % 1000000000, "+failingSQL+
		" from pg_stat_archiver")
	if err != nil {
		return archiverState{}, err
	}
	row := rows[0]
	return archiverState{pgconf.WholeNumber(row.Text(0)), pgconf.WholeNumber(row.Text(1)), row.Text(2)}, nil
}

// unblockArchiver withdraws the queued segments of earlier timelines if the archiver fails at one of them. It would
// otherwise try that one forever, and archive no newer file.
func (b *backfill) unblockArchiver(ctx context.Context) (withdrawn bool, err error) {
	in := b.keeper.Inst
	state, err := b.readArchiver(ctx)
	failing, isSegment := parseSegmentName(state.failing, b.segmentSize)
	isEarlier := isSegment && failing.timeline < b.end.Timeline
	if err != nil || !isEarlier || !filesys.Exists(in.Path(statusDir+"/"+failing.name+ready)) {
		return false, err
	}
	if !b.isInherited(failing) { // No restore of the current timeline reads it.
		failing.status = ready
		return false, errors.Join(changeStatus(in, done, failing), b.wakeArchiver(ctx))
	}
	files, err := listSegments(in, b.segmentSize)
	if err != nil {
		return false, err
	}
	queued := slices.DeleteFunc(files, func(f walFile) bool { return f.status != ready || !b.isInherited(f) })
	return true, errors.Join(changeStatus(in, "", queued...), b.wakeArchiver(ctx))
}

func (b *backfill) wakeArchiver(ctx context.Context) error { return wakeArchiver(ctx, b.run, b.ask) }

// wakeArchiver makes the archiver read its queue. It would sleep for a minute.
func wakeArchiver(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) error {
	rows, err := ask(ctx, "select pid from pg_stat_activity where backend_type = 'archiver'")
	if err != nil || len(rows) == 0 {
		return err
	}
	if p, gone := process.Read(pgconf.WholeNumber(rows[0].Text(0))); gone == nil && p.Parent == r.PID {
		return p.Signal(unix.SIGUSR1)
	}
	return nil
}
