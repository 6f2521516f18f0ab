//go:build linux

package postgres

import (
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
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
)

// Before a rejoin takes away log that only this host has, the log is kept and summarized: after a forced
// failover, or one of a primary that was alone, it is the only place where a transaction still is that a client
// was told of. A rewind keeps the segments of the log, a clone the whole directory.

const (
	tailDump    = 10 * time.Second // for reading which transactions are in a tail: meanwhile the pair has no mirror
	tailListed  = 1000             // transactions in the summary
	tailShown   = 50               // transactions in the text
	summaryFile = "summary.json"
	readmeFile  = "README.txt"
)

// lost is what of this host's log the primary does not have.
type lost struct {
	relation
	own         lineage
	segmentSize uint64
	// waitingLimit is how many commits in it can have been waiting for the primary; 0: any may have been acknowledged.
	waitingLimit int
}

// stretches are the parts of the own log beyond the point where the logs part.
func (l lost) stretches() []stretch {
	var parts []stretch
	for _, s := range l.own {
		s.begin = max(s.begin, l.common.at)
		if s.begin < s.end {
			parts = append(parts, s)
		}
	}
	return parts
}

// fromBegin takes all of the timeline on which the logs part: they do so somewhere on it.
func (l *lost) fromBegin() {
	from := l.own.before(l.common.at)
	l.common = point{timeline: from.timeline, at: from.begin}
	l.discard = uint64(l.own.end().at - from.begin)
}

// discarded is one line of the note of what rejoins undid, and the head of a summary.
type discarded struct {
	Time     string `json:"time"`
	From     string `json:"from"`
	To       string `json:"to"`
	Timeline uint32 `json:"timeline"`
	Bytes    uint64 `json:"bytes"`
	Primary  string `json:"primary"`
	// Directory holds what was kept; "" if nothing was.
	Directory string `json:"directory,omitempty"`
	// Committed and Unfinished are transactions; those that were rolled back are in neither.
	Committed  int    `json:"committed"`
	Unfinished int    `json:"unfinished"`
	Incomplete string `json:"incomplete,omitempty"` // why not all of it was kept or read
	// Unacknowledged means that the commits were still waiting for the mirror, so no client was told of them.
	Unacknowledged bool `json:"unacknowledged"`
}

// summary is what is known of a discarded tail.
type summary struct {
	discarded
	Records      int           `json:"records"`
	Transactions []transaction `json:"transactions"`
	// Relations are the files that were changed, as tablespace/database/filenode.
	Relations []string `json:"relations"`
}

func (f *following) describe(what lost) summary {
	return summary{discarded: discarded{
		Time: now().UTC().Format(time.RFC3339), From: what.common.at.String(), To: what.own.end().at.String(),
		Timeline: what.own.end().timeline, Bytes: what.discard, Primary: f.peer.Host,
	}}
}

// incomplete adds a reason why a summary does not say all.
func (s *summary) incomplete(format string, args ...any) {
	if s.Incomplete != "" {
		s.Incomplete += "; "
	}
	s.Incomplete += fmt.Sprintf(format, args...)
}

// keepTail keeps and notes what a rewind is about to undo. An error says that committed transactions would be lost
// with it.
func (f *following) keepTail(ctx context.Context) error {
	f.tell(engine.Progress{Step: "keep-aside", Detail: "reads the diverged WAL"})
	s := f.describe(*f.lost)
	f.readTail(ctx, f.path("pg_wal"), *f.lost, &s)
	if (keptDir{summary: s, known: true}).onlyCopy() {
		s.Directory = f.beside().AsideName()
		err := f.copyTail(ctx, s.Directory, *f.lost)
		if err == nil {
			err = f.writeSummary(s.Directory, s, tailText)
		}
		if err != nil {
			// Only a copy: the log itself is still in its place.
			return errors.Join(fmt.Errorf("save the WAL of %d committed transactions that only this host has: %w",
				s.Committed, err), os.RemoveAll(s.Directory))
		}
	}
	f.note(ctx, "rewind", s)
	return nil
}

// summarize says in a replaced directory what in it the primary does not have.
func (f *following) summarize(ctx context.Context, dir string) {
	if f.lost == nil {
		f.log.WarnContext(ctx, "the replaced data directory is saved; it may hold transactions that the primary lacks",
			slog.String("directory", dir))
		return
	}
	s := f.describe(*f.lost)
	s.Directory = dir
	f.readTail(ctx, filepath.Join(dir, "pg_wal"), *f.lost, &s)
	if err := f.writeSummary(dir, s, wholeText); err != nil {
		f.log.WarnContext(ctx, "could not write the summary of the discarded WAL", slog.Any("error", err))
	}
	f.note(ctx, "clone", s)
}

// readTail finds out which transactions are in a tail.
func (f *following) readTail(ctx context.Context, wal string, what lost, s *summary) {
	ctx, cancel := context.WithTimeoutCause(ctx, tailDump, fmt.Errorf("it took more than %v", tailDump))
	defer cancel()
	dump := newDump()
	for _, part := range what.stretches() {
		err := f.streamTool(ctx, dump.line, "pg_waldump", dumpArgs(wal, part, what.segmentSize)...)
		if err != nil && (ctx.Err() != nil || !strings.Contains(err.Error(), "error in WAL record")) {
			s.incomplete("transactions of timeline %d not read to the end: %v", part.timeline, err)
		}
	}
	dump.fill(s)
	// More commits than sessions show that some session has switched synchronous_commit off for itself.
	s.Unacknowledged = what.waitingLimit > 0 && s.Committed <= what.waitingLimit && s.Incomplete == ""
}

// dumpArgs are pg_waldump's for a stretch of the log in a directory.
func dumpArgs(wal string, part stretch, segmentSize uint64) []string {
	args := []string{"--path=" + wal, fmt.Sprintf("--timeline=%d", part.timeline),
		"--start=" + part.begin.String(), "--end=" + part.end.String()}
	first := segmentName(part.timeline, part.begin, segmentSize)
	last := segmentName(part.timeline, part.end-1, segmentSize)
	// Without names it asks any file for the size of segments, and one made in advance has nothing in it.
	if exists(filepath.Join(wal, first)) && exists(filepath.Join(wal, last)) {
		args = append(args, first, last)
	}
	return args
}

// copyTail copies the segments that a tail is in, with the histories that say how they belong together. A link
// would not do: PostgreSQL uses a segment's file again for later log.
func (f *following) copyTail(ctx context.Context, dir string, what lost) error {
	wal := filepath.Join(dir, "pg_wal")
	for _, name := range []string{dir, wal} {
		if err := os.Mkdir(name, 0o700); err != nil {
			return err
		}
		if err := os.Lchown(name, f.user.UID, f.user.GID); err != nil {
			return err
		}
	}
	free, err := freeIn(dir)
	if err != nil {
		return err
	}
	if need := int64(what.discard + what.segmentSize); need > free/2 {
		return fmt.Errorf("%s of WAL is too much for the %s of free space", engine.Bytes(need), engine.Bytes(free))
	}
	for _, part := range what.stretches() {
		if part.timeline > 1 {
			history := historyName(part.timeline)
			if err := f.copyOne(filepath.Join(wal, history), f.path("pg_wal/"+history)); err != nil {
				return err
			}
		}
		for at := part.begin - part.begin%lsn(what.segmentSize); at < part.end; at += lsn(what.segmentSize) {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			name := segmentName(part.timeline, at, what.segmentSize)
			err := f.copyOne(filepath.Join(wal, name), f.path("pg_wal/"+name))
			// The segment in which a timeline ends may have the next one's name.
			if err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

func (f *following) copyOne(to, from string) error {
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

// writeSummary puts a summary beside what was kept.
func (f *following) writeSummary(dir string, s summary, how string) error {
	text, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	files, err := owner.Open(dir, f.user)
	if err != nil {
		return err
	}
	defer files.Close()
	return errors.Join(files.Write(readmeFile, []byte(s.text(how)), 0o600, true),
		files.Write(summaryFile, append(text, '\n'), 0o600, true))
}

// note keeps a record of what is discarded: in the log, in the step that is shown, and in a file beside the data
// directory, which outlives it.
func (f *following) note(ctx context.Context, step string, s summary) {
	f.log.WarnContext(ctx, "log that the primary does not have is discarded", slog.String("by", step),
		slog.String("from", s.From),
		slog.String("to", s.To), slog.Uint64("timeline", uint64(s.Timeline)), slog.Uint64("bytes", s.Bytes),
		slog.Int("committed", s.Committed), slog.Int("unfinished", s.Unfinished),
		slog.Bool("may_be_acknowledged", !s.Unacknowledged),
		slog.String("directory", s.Directory), slog.String("incomplete", s.Incomplete))
	f.tell(engine.Progress{Step: "keep-aside", Detail: s.sentence()})
	line, err := json.Marshal(s.discarded)
	if err == nil {
		err = f.beside().AppendBeside(".discarded", string(line))
	}
	if err != nil {
		f.log.WarnContext(ctx, "could not record the discarded WAL", slog.Any("error", err))
	}
}
