//go:build linux

package postgres

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/discard"
	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/walreport"
	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/internal/safefile"
)

func (f *follower) newSummary(what walreport.Divergence) walreport.Summary {
	return walreport.Summary{Discarded: walreport.Discarded{
		Time: clock.Now().UTC().Format(time.RFC3339), From: what.Common.At.String(), To: what.Own.End().At.String(),
		Timeline: what.Own.End().Timeline, Bytes: what.Discard, Primary: f.peer.Host,
	}}
}

// saveTail saves and records the WAL that a rewind is about to discard. An error means that the rewind would lose
// committed transactions.
func (f *follower) saveTail(ctx context.Context) error {
	f.reportProgress(engine.Progress{Step: "keep-aside", Detail: "reading the diverged WAL"})
	s := f.newSummary(*f.lost)
	verdict, err := f.judgeTail(ctx, f.inst.Path("pg_wal"), *f.lost, &s)
	if err != nil {
		return err
	}
	if verdict != discard.Delete {
		s.Directory = f.inst.Beside().AsideName()
		err := f.copyTail(ctx, s.Directory, *f.lost)
		if err == nil {
			err = f.writeSummary(s.Directory, s, f.lost.TailText(f.inst.BinDir()))
		}
		if err != nil {
			// This removes only the copy; the WAL is still in place.
			return errors.Join(fmt.Errorf("save the WAL of %d committed transactions that only this host has: %w",
				s.Committed, err), os.RemoveAll(s.Directory))
		}
	}
	f.recordDiscarded(ctx, "rewind", s)
	return nil
}

// estimateDivergence returns what a replaced directory may hold, before its WAL is read.
func (f *follower) estimateDivergence(dir string) engine.Divergence {
	known := cmp.Or(f.lost, f.lostInFiles)
	switch {
	case known == nil:
		return engine.Divergence{Commits: -1, SavedIn: dir}
	case known.Diverged:
		return engine.Divergence{Commits: -1, SavedIn: dir, CanceledWaits: known.Canceled.Count}
	}
	return engine.Divergence{}
}

// summarizeReplaced writes a summary of the diverged WAL into a replaced directory.
func (f *follower) summarizeReplaced(ctx context.Context, dir string) {
	if f.lost == nil {
		f.log.WarnContext(ctx, "the replaced data directory is saved; it may hold transactions that the primary lacks",
			slog.String("directory", dir))
		if f.lostInFiles == nil || f.lostInFiles.Diverged {
			f.saved = walreport.Summary{Discarded: walreport.Discarded{Directory: dir}, Uncounted: true}
			f.reportDivergence()
		}
		return
	}
	s := f.newSummary(*f.lost)
	s.Directory = dir
	if _, err := f.judgeTail(ctx, filepath.Join(dir, "pg_wal"), *f.lost, &s); err != nil {
		s.MarkIncomplete("%v", err) // checkDiscard has allowed the clone, but could read more of the WAL.
	}
	if f.mayHaveEarlierCommits() {
		s.MarkIncomplete("the WAL before %s could not be compared with the primary's", s.From)
	}
	if err := f.writeSummary(dir, s, walreport.WholeText); err != nil {
		f.log.WarnContext(ctx, "could not write the summary of the discarded WAL", slog.Any("error", err))
	}
	f.recordDiscarded(ctx, "clone", s)
	f.reportDivergence()
}

// reportDivergence reports the saved commits when they have left the data directory. A rewind that fails before that
// is repeated or replaced by a clone, and would count them twice.
func (f *follower) reportDivergence() {
	if d := f.saved.Divergence(); d.Commits != 0 && f.peer.OnDiverged != nil {
		f.peer.OnDiverged(d)
	}
}

// judgeTail lists the transactions in the diverged WAL, and returns what may happen to them.
func (f *follower) judgeTail(
	ctx context.Context, wal string, what walreport.Divergence, s *walreport.Summary,
) (discard.Verdict, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, walreport.DumpTimeout,
		fmt.Errorf("it took more than %v", walreport.DumpTimeout))
	defer cancel()
	dump := walreport.NewDump()
	for _, part := range what.Spans() {
		err := f.inst.StreamTool(ctx, dump.Line, "pg_waldump", walreport.DumpArgs(wal, part, what.SegmentSize)...)
		// pg_waldump also fails at a last record that is incomplete, which holds no commit.
		if err != nil && (ctx.Err() != nil || !strings.Contains(err.Error(), "error in WAL record") ||
			!(pgwal.Dir{Path: wal, SegmentSize: what.SegmentSize}).IsIntact(ctx, what.Own, part)) {
			s.Uncounted = true
			s.MarkIncomplete("could not read all transactions of timeline %d: %v", part.Timeline, err)
		}
	}
	dump.Fill(s)
	verdict, err := f.decideDiscard(what, s)
	s.Unacknowledged = verdict == discard.Save || verdict == discard.Delete && what.AllWaited(*s)
	if s.CanceledWaits = what.Canceled.Count; what.WaitingLimit > 0 { // Otherwise commits may not have waited at all.
		s.CanceledUnknown = what.Canceled.Unknown
	}
	return verdict, err
}

// copyTail copies the diverged segments and their timeline histories. Hard links would not work, because PostgreSQL
// recycles segment files.
func (f *follower) copyTail(ctx context.Context, dir string, what walreport.Divergence) error {
	wal := filepath.Join(dir, "pg_wal")
	for _, name := range []string{dir, wal} {
		if err := os.Mkdir(name, 0o700); err != nil {
			return err
		}
		if err := os.Lchown(name, f.user.UID, f.user.GID); err != nil {
			return err
		}
	}
	free, err := fsutil.FreeSpace(dir)
	if err != nil {
		return err
	}
	if need := int64(what.Discard + what.SegmentSize); need > free/2 {
		return fmt.Errorf("%s of WAL is too much for the %s of free space", engine.Bytes(need), engine.Bytes(free))
	}
	for _, part := range what.Spans() {
		if part.Timeline > 1 {
			history := pgwal.HistoryName(part.Timeline)
			if err := f.copyOne(filepath.Join(wal, history), f.inst.Path("pg_wal/"+history)); err != nil {
				return err
			}
		}
		for at := part.Begin - part.Begin%pgwal.LSN(what.SegmentSize); at < part.End; at += pgwal.LSN(what.SegmentSize) {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			name := pgwal.SegmentName(part.Timeline, at, what.SegmentSize)
			err := f.copyOne(filepath.Join(wal, name), f.inst.Path("pg_wal/"+name))
			// The segment in which a timeline ends may have the next one's name.
			if err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
		}
	}
	return errors.Join(safefile.SyncDir(wal), safefile.SyncDir(filepath.Dir(dir)))
}

func (f *follower) copyOne(to, from string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Chown(f.user.UID, f.user.GID), target.Sync(), target.Close())
}

// writeSummary writes a summary next to the saved data.
func (f *follower) writeSummary(dir string, s walreport.Summary, how string) error {
	text, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	files, err := owner.Open(dir, f.user)
	if err != nil {
		return err
	}
	defer files.Close()
	return errors.Join(files.Write(walreport.ReadmeFile, []byte(s.Text(how)), 0o600, true),
		files.Write(walreport.SummaryFile, append(text, '\n'), 0o600, true))
}

// recordDiscarded records discarded WAL in the agent's log, in the progress, and in a file beside the data directory.
func (f *follower) recordDiscarded(ctx context.Context, step string, s walreport.Summary) {
	f.saved = s
	if s.IsEmpty() {
		f.log.InfoContext(ctx, "found no diverged WAL in the replaced data", slog.String("directory", s.Directory))
	} else {
		f.log.WarnContext(ctx, "discarding WAL that the primary does not have", slog.String("by", step),
			slog.String("from", s.From),
			slog.String("to", s.To), slog.Uint64("timeline", uint64(s.Timeline)), slog.Uint64("bytes", s.Bytes),
			slog.Int("committed", s.Committed), slog.Int("unfinished", s.Unfinished),
			slog.Bool("may_be_acknowledged", !s.Unacknowledged), slog.Int64("canceled_waits", s.CanceledWaits),
			slog.String("directory", s.Directory), slog.String("incomplete", s.Incomplete))
	}
	f.reportProgress(engine.Progress{Step: "keep-aside", Detail: s.Sentence()})
	line, err := json.Marshal(s.Discarded)
	if err == nil {
		err = f.inst.Beside().AppendBeside(".discarded", string(line))
	}
	if err != nil {
		f.log.WarnContext(ctx, "could not record the discarded WAL", slog.Any("error", err))
	}
}
