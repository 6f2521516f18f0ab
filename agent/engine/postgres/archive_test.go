//go:build linux

package postgres

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestArchiveWarning: an archive that fails is told before a switchover is begun; one that works is not.
func TestArchiveWarning(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t, func(c *Config) {
		c.Settings = map[string]string{
			"archive_mode": "on", "archive_command": "test -e " + filepath.Dir(c.SocketDir) + "/archive",
		}
	})
	works := filepath.Join(filepath.Dir(a.cfg.SocketDir), "archive")
	a.serve(b)
	check(t, a.ReleaseCommits(within(t, ample)))
	r, err := a.server()
	check(t, err)
	a.must("create table t (n int)")
	a.must("select pg_switch_wal()")
	says := func(want string) {
		t.Helper()
		eventually(t, "warning: "+want, func() error {
			got := a.checkText(a.archiveWarning(t.Context(), r, a.acting.asker(r)))
			if !strings.HasPrefix(got, want) || want == "" && got != "" {
				return os.ErrNotExist
			}
			return nil
		})
	}
	says("archiving fails: archive_command fails for 0")
	check(t, os.WriteFile(works, nil, 0o644))
	a.must("select pg_switch_wal()") // Wakes the archiver.
	says("")
}

func TestArchiveState(t *testing.T) {
	const mb = 1 << 20
	for want, a := range map[string]archiveState{
		"": {files: 3, oldest: 10 * time.Second, segment: 16 * mb},
		"archiving hangs, or does not keep up; 3 files (50 MB) wait, the oldest for 2m0s.": {
			files: 3, oldest: 2 * time.Minute, segment: 16 * mb,
		},
	} {
		if got := a.warning(); !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("%q", got)
		}
	}
}
