package witnessd

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestBackupSchedule(t *testing.T) {
	dir, now := t.TempDir(), time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	free, leader, pairs, failure := uint64(1<<30), true, 0, error(nil)
	b := &backups{
		config: BackupConfig{Dir: dir, Interval: time.Hour, Keep: 2}, node: "n1", dataDir: dir,
		log: slog.New(slog.DiscardHandler), now: func() time.Time { return now },
		freeBytes: func(string) uint64 { return free }, current: func() bool { return leader },
		pairs: func() int { return pairs },
		snapshot: func(_ context.Context, w io.Writer) error {
			_, err := io.WriteString(w, "state")
			return errors.Join(err, failure)
		},
	}
	b.state.Store(&backupState{})
	for _, name := range []string{"notes", "witnessd-n1-b-20250101T000000Z.backup", "witnessd-n1-20250101T000000Z.backup.tmp"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct {
		name   string
		after  time.Duration
		change func()
		files  string // their hours and minutes
		fails  bool
	}{
		{"first", 0, func() {}, "0000", false},
		{"not due", time.Minute, func() {}, "0000", false},
		{"first pair", time.Minute, func() { pairs = 1 }, "0000 0002", false},
		{"second pair", time.Minute, func() { pairs = 2 }, "0000 0002", false},
		{"due", time.Hour, func() {}, "0002 0103", false},
		{"no leader", time.Hour, func() { leader = false }, "0002 0103", false},
		{"disk nearly full", time.Minute, func() { leader, free = true, 60<<20 }, "0002 0103", true},
		{"snapshot fails", time.Minute, func() { free, failure = 1<<30, io.ErrShortWrite }, "0002 0103", true},
		{"retry", time.Minute, func() { failure = nil }, "0103 0206", false},
		{"clock set back", -2 * time.Hour, func() {}, "0006 0206", false},
	} {
		now = now.Add(step.after)
		step.change()
		b.writeIfDue(t.Context())
		entries, _ := os.ReadDir(dir)
		var files []string
		for _, e := range entries {
			if rest, ok := strings.CutPrefix(e.Name(), "witnessd-n1-20260101T"); ok {
				files = append(files, strings.TrimSuffix(rest, "00Z.backup"))
			}
		}
		state := b.state.Load()
		if strings.Join(files, " ") != step.files || len(entries) != len(files)+2 || (state.err != nil) != step.fails {
			t.Fatalf("%s: %v, %v; want %s", step.name, entries, state.err, step.files)
		}
	}
}
