//go:build linux

package postgres

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/postgrestest"
	"github.com/witnessd/witnessd/test/testenv"
)

// TestFreeCopy restores a base backup and promotes it manually. The server log must explain why commits wait, and
// the command that it names must release them, now and in later starts.
func TestFreeCopy(t *testing.T) {
	t.Parallel()
	a, _ := newPair(t)
	dir := filepath.Join(filepath.Dir(a.cfg.SocketDir), "restored")
	check(t, postgrestest.OwnDir(dir, a.cfg.OSUser))
	if _, err := a.inst.Output(timeoutContext(t, eventTimeout), "pg_basebackup", "-D", dir, "-c", "fast",
		"-h", a.cfg.SocketDir, "-p", a.inst.ListenPort(), "-U", "postgres"); err != nil {
		t.Fatal(err)
	}
	copied := newHost(t, filepath.Dir(a.cfg.SocketDir), "copy", func(c *Config) {
		c.DataDir, c.Listen = dir, testenv.AddressFor(t)
	})
	if copied.observeState().Running {
		t.Fatal("it runs")
	}
	log := filepath.Join(dir, "start.log")
	copied.byHand("-o", copied.handOptions(), "-l", log, "-w", "start")
	copied.byHand("-w", "promote")
	copied.mustWait("create table x (n int)")
	text, err := os.ReadFile(log)
	check(t, err)
	if !strings.Contains(string(text), "witness-agent free") {
		t.Errorf("the log does not say why commits wait:\n%s", text)
	}

	var reported []string
	check(t, FreeCopy(dir, "", func(did string) { reported = append(reported, did) }))
	t.Logf("%q", reported)
	copied.mustExec("create table y (n int)")
	copied.byHand("-w", "stop")
	copied.byHand("-o", copied.handOptions(), "-l", log, "-w", "start")
	copied.mustExec("insert into y values (1)")

	reported = nil
	check(t, FreeCopy(dir, "", func(did string) { reported = append(reported, did) }))
	if len(reported) != 1 || !strings.HasPrefix(reported[0], "nothing") {
		t.Errorf("again: %q", reported)
	}
	if err := FreeCopy(a.cfg.DataDir, "", func(did string) { t.Error(did) }); err == nil {
		t.Error("the pair's own database was freed")
	}
}
