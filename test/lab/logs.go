package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// SaveLogs writes all logs of the nodes and of a pair, and its last checked history, into a directory.
func (f *Fleet) SaveLogs(dir string, p *Pair) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("keep logs: %w", err)
	}
	const all = 1 << 30
	var errs []error
	write := func(name, text string) {
		errs = append(errs, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	for _, n := range f.Nodes {
		write(n.ID, n.Logs(all))
	}
	for _, h := range p.AllHosts() {
		write(h.Name, h.Logs(all))
		write(h.Name+".database", h.ServerLog())
	}
	if history, err := os.ReadFile(f.historyPath(p)); err == nil {
		write("history.jsonl", string(history))
	}
	return errors.Join(errs...)
}

// AllLogs returns the last lines of every log.
func (f *Fleet) AllLogs(lines int) string {
	var b strings.Builder
	for _, n := range f.Nodes {
		fmt.Fprintf(&b, "\n--- node %s\n%s", n.ID, n.Logs(lines))
	}
	for _, h := range f.hosts {
		fmt.Fprintf(&b, "\n--- host %s\n%s", h.Name, h.Logs(lines))
	}
	return b.String()
}

func tailFile(path string, lines int) string {
	raw, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimRight(string(raw), "\n"), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// logTime returns when a line with all of these words was first logged after since.
func logTime(path string, since time.Time, words []string) (time.Time, bool) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return time.Time{}, false
	}
	for line := range strings.SplitSeq(string(raw), "\n") {
		stamp, rest, ok := strings.Cut(strings.TrimPrefix(line, "time="), " ")
		if !ok {
			continue
		}
		at, err := time.Parse(time.RFC3339Nano, stamp)
		if err != nil || at.Before(since.Truncate(time.Millisecond)) {
			continue
		}
		if containsAll(rest, words) {
			return at, true
		}
	}
	return time.Time{}, false
}

func containsAll(line string, words []string) bool {
	for _, w := range words {
		if !strings.Contains(line, w) {
			return false
		}
	}
	return true
}
