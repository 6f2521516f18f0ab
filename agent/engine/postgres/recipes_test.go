//go:build linux

package postgres

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
)

// readRecipe returns the lines of a guide from the one that begins with first, up to the text end.
func readRecipe(t *testing.T, guide, first, end string) string {
	t.Helper()
	text, err := os.ReadFile("../../../docs/guides/" + guide)
	check(t, err)
	_, rest, found := strings.Cut(string(text), first)
	if !found {
		t.Fatalf("%s lacks %q", guide, first)
	}
	rest, _, _ = strings.Cut(rest, end)
	return first + rest
}

// runScript runs a shell script as the server's user, whose psql connects to this host by default.
func (h *host) runScript(script string) {
	h.t.Helper()
	_, port, err := net.SplitHostPort(h.cfg.Listen)
	check(h.t, err)
	cmd := exec.CommandContext(timeoutContext(h.t, eventTimeout), "sh", "-ec", script)
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Credential: dbuser.AwaitCredential(h.user)}
	cmd.Env = []string{
		"PATH=" + h.inst.BinDir() + ":/usr/bin:/bin", "PGHOST=" + h.cfg.SocketDir, "PGPORT=" + port,
		"PGUSER=" + h.cfg.Superuser,
	}
	if out, err := cmd.CombinedOutput(); err != nil || strings.Contains(string(out), "ERROR") {
		h.t.Fatalf("%s\n%v: %s", script, err, out)
	}
}

// The guide's script loads the primary's cached pages on the mirror, unless replay is behind.
func TestWarmMirrorAsDocumented(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.mustExec(`create extension pg_buffercache; create extension pg_prewarm; create role monitor login in role pg_monitor;
		create table hot as select generate_series(1, 100000) n`)
	a.mustExec("vacuum freeze hot") // The clone's replay then touches none of its pages.
	b.becomeMirror(a)
	address, port, err := net.SplitHostPort(a.cfg.Listen)
	check(t, err)
	script := strings.NewReplacer("db1,db2", address+" port="+port, "app", "postgres").
		Replace(readRecipe(t, "maintenance.md", "psql -XAt", "```"))
	const cached = `select count(*) from pg_buffercache where relfilenode = pg_relation_filenode('hot') and
		relforknumber = 0`
	awaitLag := func(condition string) {
		eventually(t, "replay lag "+condition, func() error {
			if b.queryValue("select pg_last_wal_receive_lsn() - pg_last_wal_replay_lsn() "+condition) != "t" {
				return fmt.Errorf("it is not %s", condition)
			}
			return nil
		})
	}

	b.mustExec("select pg_wal_replay_pause()")
	a.mustExec("create table other as select generate_series(1, 50000) n")
	awaitLag("> 2e6")
	b.runScript(script)
	if got := b.queryValue(cached); got != "0" {
		t.Errorf("%s pages were loaded while replay was behind", got)
	}
	b.mustExec("select pg_wal_replay_resume()")
	awaitLag("<= 0")
	b.runScript(script)
	if got, want := b.queryValue(cached), a.queryValue(cached); got != want || got == "0" {
		t.Errorf("the mirror has %s of the primary's %s pages", got, want)
	}
}

// A lower standby limit is reported as having no effect, until the guide's commands have been run.
func TestLowerLimitAsDocumented(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.becomePrimary(b)
	s := a.Sharing()
	defer s.Close()
	want := engine.Shared{Revision: 1, Settings: []engine.Setting{{Name: "max_connections", Value: "17"}}}
	before := a.queryValue("show max_connections")
	for range 2 {
		state := a.applyShared(s, want)
		wantTexts(t, "pending", state.RestartPending)
		wantTexts(t, "without effect", state.WithoutEffect, "max_connections is "+before)
		check(t, a.Stop(timeoutContext(t, eventTimeout)))
		a.becomePrimary(b)
	}

	a.runScript(strings.NewReplacer("DATA_DIR", a.cfg.DataDir, "CONFIG_DIR", a.cfg.DataDir).
		Replace(readRecipe(t, "change-settings.md", "pg_ctl stop", "\n\n")))
	a.becomePrimary(b)
	if got := a.queryValue("show max_connections"); got != "17" {
		t.Errorf("max_connections is %s", got)
	}
	wantTexts(t, "without effect", a.applyShared(s, want).WithoutEffect)
}
