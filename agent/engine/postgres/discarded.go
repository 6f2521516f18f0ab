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
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/walreport"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

func (f *follower) newSummary(what walreport.Divergence) walreport.Summary {
	return walreport.Summary{Discarded: walreport.Discarded{
		Time: clock.Now().UTC().Format(time.RFC3339), From: what.Common.At.String(), To: what.Own.End().At.String(),
		Timeline: what.Own.End().Timeline, Bytes: what.Discard, Primary: f.peer.Host, Verified: !what.Unverified,
	}}
}

// saveTail saves the WAL that a rewind is about to discard, and drafts its report. An error means that the rewind would
// lose committed transactions.
func (f *follower) saveTail(ctx context.Context) error {
	f.reportProgress(engine.Progress{Step: "keep-aside", Detail: "reading the diverged WAL"})
	s := f.newSummary(*f.lost)
	verdict, err := f.judgeTail(ctx, f.inst.Path("pg_wal"), *f.lost, &s)
	if err != nil {
		return err
	}
	if verdict != datadir.Delete {
		s.Directory = f.inst.Beside().AsideName()
		if err := f.savedStore().Extract(f.peer, s.Directory, func(dir string) (datadir.SavedDescription, error) {
			return s.Describe(f.lost.TailText(f.inst.BinDir())), f.copyTail(ctx, dir, *f.lost)
		}); err != nil {
			return fmt.Errorf("save the WAL of %d committed transactions that only this host has: %w", s.Committed, err)
		}
	}
	f.recordDiscarded(ctx, "rewind", s)
	return nil
}

// saveDir moves a directory aside with its tablespaces. describe examines it there.
func (f *follower) saveDir(
	ctx context.Context, dir string, estimate engine.Divergence, describe func(aside string) datadir.SavedDescription,
) error {
	aside := f.inst.Beside().AsideName()
	f.reportProgress(engine.Progress{Step: "keep-aside", Detail: "saving the old data directory as " + aside})
	estimate.SavedIn = aside
	_, err := f.savedStore().Move(f.peer, dir, aside, estimate, func() datadir.SavedDescription {
		if !filesys.Exists(f.inst.Path("PG_VERSION")) { // Otherwise the data directory may share them.
			f.moveTablespacesAside(ctx, aside)
		}
		return describe(aside)
	})
	return err
}

// saveUnfinished moves aside what a clone or rewind has left unfinished, unless dir is empty. It has never run as a
// primary. Only an interrupted rewind of the current data is expendable, because that began after the WAL was compared
// with the primary's and the diverged part was saved.
func (f *follower) saveUnfinished(ctx context.Context, dir string) error {
	if empty, err := filesys.EmptyDir(dir); err != nil || empty {
		return err
	}
	s := f.newSummary(walreport.Divergence{Own: pgwal.History{{}}})
	s.Verified = dir != f.cfg.DataDir && !filesys.Exists(f.inst.Path("PG_VERSION"))
	if !s.Verified {
		s.MarkIncomplete("the WAL of an unfinished clone or rewind could not be compared with the primary's")
	}
	return f.saveDir(ctx, dir, engine.Divergence{}, func(aside string) datadir.SavedDescription {
		s.Directory = aside
		f.recordDiscarded(ctx, "clone", s)
		return s.Describe(walreport.WholeText)
	})
}

// saveDatabase moves the data directory aside.
func (f *follower) saveDatabase(ctx context.Context) error {
	estimate := engine.Divergence{Commits: -1}
	if !f.canCountCommits() {
		return f.saveDir(ctx, f.cfg.DataDir, estimate, func(aside string) datadir.SavedDescription {
			f.log.WarnContext(ctx, "the replaced data directory is saved; it may hold transactions that the primary lacks",
				slog.String("directory", aside))
			return datadir.SavedDescription{Report: engine.Divergence{Commits: -1, SavedIn: aside}}
		})
	}
	known := cmp.Or(f.lost, f.lostInFiles)
	estimate.CanceledWaits = known.Canceled.Count
	if !known.Diverged {
		estimate.Commits = 0
	}
	return f.saveDir(ctx, f.cfg.DataDir, estimate, func(aside string) datadir.SavedDescription {
		return f.summarizeReplaced(ctx, aside, *known).Describe(walreport.WholeText)
	})
}

// canCountCommits reports whether the bounds of the diverged WAL are known.
func (f *follower) canCountCommits() bool {
	known := cmp.Or(f.lost, f.lostInFiles)
	switch {
	case known == nil:
		return false
	case known.Diverged: // The files of a stopped server do not show for certain where its WAL ends.
		return f.lost != nil
	}
	return !known.Unverified || !f.hasDivergenceRecord() // Equal histories may hide what an earlier rejoin has found.
}

// summarizeReplaced reads the diverged WAL of a replaced directory.
func (f *follower) summarizeReplaced(ctx context.Context, dir string, what walreport.Divergence) walreport.Summary {
	s := f.newSummary(what)
	s.Directory = dir
	if _, err := f.judgeTail(ctx, filepath.Join(dir, "pg_wal"), what, &s); err != nil {
		s.MarkIncomplete("%v", err) // checkDiscard has allowed the clone, but could read more of the WAL.
	}
	if !s.Verified {
		s.MarkIncomplete("the WAL before %s could not be compared with the primary's", s.From)
	}
	f.recordDiscarded(ctx, "clone", s)
	return s
}

// judgeTail lists the transactions in the diverged WAL, and returns what may happen to them.
func (f *follower) judgeTail(
	ctx context.Context, wal string, what walreport.Divergence, s *walreport.Summary,
) (datadir.Verdict, error) {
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
	s.Unacknowledged = verdict == datadir.Save || (verdict == datadir.Delete && what.AllWaited(*s))
	s.NoSignOfLoss = verdict != datadir.SaveAndWarn
	s.CanceledWaits = what.Canceled.Count
	if what.WaitingLimit > 0 { // Otherwise commits may not have waited at all.
		s.CanceledUnknown = what.Canceled.Unknown
	}
	return verdict, err
}

// copyTail copies the diverged segments and their timeline histories. Hard links would not work, because PostgreSQL
// recycles segment files.
func (f *follower) copyTail(ctx context.Context, dir string, what walreport.Divergence) error {
	wal := filepath.Join(dir, "pg_wal")
	if err := errors.Join(os.Mkdir(wal, 0o700), os.Lchown(wal, f.user.UID, f.user.GID)); err != nil {
		return err
	}
	free, err := filesys.FreeSpace(dir)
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
	return filesys.SyncDir(wal)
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

// recordDiscarded records discarded WAL in the agent's log, in the progress, and in a file beside the data directory.
func (f *follower) recordDiscarded(ctx context.Context, step string, s walreport.Summary) {
	f.saved = s
	if s.Bytes == 0 && s.Records == 0 {
		f.log.InfoContext(ctx, "found no diverged WAL in the replaced data", slog.String("directory", s.Directory),
			slog.Bool("verified", s.Verified))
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
		err = f.inst.Beside().AppendBeside(agentfile.Discarded, string(line))
	}
	if err != nil {
		f.log.WarnContext(ctx, "could not record the discarded WAL", slog.Any("error", err))
	}
}
