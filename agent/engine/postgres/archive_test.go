//go:build linux

package postgres

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestArchiveWarning checks that failing WAL archiving raises a warning before any switchover, and working
// archiving does not.
func TestArchiveWarning(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t, func(c *Config) {
		c.Settings = map[string]string{
			"archive_mode": "on", "archive_command": "test -e " + filepath.Dir(c.SocketDir) + "/archive",
		}
	})
	works := filepath.Join(filepath.Dir(a.cfg.SocketDir), "archive")
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	r, err := a.currentRun()
	check(t, err)
	a.mustExec("create table t (n int)")
	a.mustExec("select pg_switch_wal()")
	content := func(want string) {
		t.Helper()
		eventually(t, "warning: "+want, func() error {
			got := a.checkText(a.checker.ArchiveWarning(t.Context(), r, a.actionConn.Bind(r)))
			if !strings.HasPrefix(got, want) || want == "" && got != "" {
				return os.ErrNotExist
			}
			return nil
		})
	}
	content("archiving fails: archive_command fails for 0")
	check(t, os.WriteFile(works, nil, 0o644))
	a.mustExec("select pg_switch_wal()") // Wakes the archiver.
	content("")
}
