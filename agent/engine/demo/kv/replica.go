package kv

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// timeLine returns the log record that dates the next commit.
func timeLine() string { return lineTime + " " + strconv.FormatInt(clock.Now().UnixMilli(), 10) + "\n" }

// parseTimeLine returns the time in a record that timeLine wrote, and false for any other record.
func parseTimeLine(line string) (time.Time, bool) {
	text, found := strings.CutPrefix(line, lineTime+" ")
	ms, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	return time.UnixMilli(ms), found && err == nil
}

// enableCommitTimes makes this primary and all later ones date their commits. Only replicas need that, and a mirror
// of an earlier release could not read the records.
func (s *server) enableCommitTimes() (err error) {
	s.updateState(func() {
		if !s.log.dated && !s.drains {
			err = s.writeLogLocked(s.log, []byte(timeLine()))
		}
	})
	return err
}

// visibleLogLocked returns the part of the log that readers see. A delayed replica first applies what has become due.
func (s *server) visibleLogLocked() *changeLog {
	switch {
	case s.log == nil:
		return &changeLog{}
	case s.primary || s.upstream.Delay == 0:
		return s.log
	case s.delayed == nil || s.delayed.file != s.log.file:
		s.delayed = &changeLog{file: s.log.file, values: map[string]string{}}
	}
	if err := s.delayed.replayUntil(s.log.end, clock.Now().Add(-s.upstream.Delay)); err != nil {
		s.cancel(err)
	}
	return s.delayed
}

// replayUntil applies the file's records up to an offset, but no commit made after due.
func (c *changeLog) replayUntil(end int64, due time.Time) error {
	in := bufio.NewReader(io.NewSectionReader(c.file, c.end, end-c.end))
	for c.end < end {
		line, err := in.ReadBytes('\n')
		if err != nil {
			return err
		}
		if at, ok := parseTimeLine(string(line)); ok && at.After(due) {
			return nil
		}
		if err := c.applyLines(line); err != nil {
			return err
		}
	}
	return nil
}

// Saved describes the commits that are only in a log which a full copy has replaced.
type Saved struct {
	Commits int64
	Bytes   uint64
	Span    time.Duration // from the first of them to the last; 0 if they are not dated
	Path    string
}

// compareLogs describes what the old log has after its last record in common with the new one.
func compareLogs(oldPath, newPath string) (Saved, error) {
	old, errOld := os.ReadFile(oldPath)
	current, errNew := os.ReadFile(newPath)
	if err := errors.Join(errOld, errNew); err != nil {
		return Saved{}, err
	}
	saved := Saved{Path: oldPath}
	var first time.Time
	for line := range bytes.Lines(old) {
		if rest, common := bytes.CutPrefix(current, line); common && saved.Bytes == 0 {
			current = rest
			continue
		}
		saved.Bytes += uint64(len(line))
		if bytes.HasPrefix(line, []byte(lineSet+" ")) {
			saved.Commits++
		}
		if at, ok := parseTimeLine(string(line)); ok {
			if first.IsZero() {
				first = at
			}
			saved.Span = at.Sub(first)
		}
	}
	return saved, nil
}
