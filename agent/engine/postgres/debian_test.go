//go:build linux

package postgres

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
)

// listedStatus returns the cluster's status in pg_lsclusters.
func (d *debian) listedStatus(t *testing.T) string {
	t.Helper()
	// List only this cluster: the tool fails if another test drops one meanwhile.
	out, err := exec.CommandContext(t.Context(), "pg_lsclusters", "-h", d.version, d.cluster).Output()
	check(t, err)
	for line := range strings.Lines(string(out)) {
		if fields := strings.Fields(line); len(fields) > 3 && fields[1] == d.cluster {
			return fields[3]
		}
	}
	t.Fatalf("pg_lsclusters does not know the cluster:\n%s", out)
	return ""
}

// TestDebianTools checks that Debian's tools see a server that the agent runs and are safe to use. A stop is
// reported as manual, and a start yields a standby. After the pair is removed they control the server again, also
// at boot.
func TestDebianTools(t *testing.T) {
	startLongTest(t)
	base := newBase(t)
	d := newDebian(t, base, "d", "")
	partner := newHost(t, base, "p")
	check(t, d.Stop(timeoutContext(t, eventTimeout)))
	startConf := filepath.Join(d.etc, "start.conf")
	check(t, os.WriteFile(startConf, []byte("# at boot\nmanual"+instance.BootNote+"\n"), 0o644))

	d.becomePrimary(partner)
	check(t, d.ReleaseCommits(timeoutContext(t, eventTimeout)))
	// The tool checks standby.signal, which the gate keeps in place.
	if got := d.listedStatus(t); got != "online,recovery" {
		t.Errorf("pg_lsclusters shows the agent's primary as %s", got)
	}
	run := d.observeState().Run
	d.ctl(t, "reload")
	d.mustExec("create table t (n int)")

	d.ctl(t, "stop") // As a package's scripts do where there is no systemd.
	if exit := d.awaitExitReport(time.Now()); exit.Run != run || !exit.Stopped {
		t.Errorf("a stop by Debian's tools was reported as %+v", exit)
	}
	d.ctl(t, "start")
	if got := d.observeState(); got.Role != engine.RoleMirror {
		t.Errorf("after a start by Debian's tools: %+v", got)
	}
	if got := d.listedStatus(t); got != "online,recovery" {
		t.Errorf("pg_lsclusters shows the standby as %s", got)
	}
	d.becomePrimary(partner)
	check(t, d.ReleaseCommits(timeoutContext(t, eventTimeout)))
	d.mustExec("insert into t values (1)")

	check(t, d.LetGo(timeoutContext(t, eventTimeout)))
	d.inst.StartAtBoot(t.Context())
	text, err := os.ReadFile(startConf)
	check(t, err)
	if string(text) != "# at boot\nauto\n" {
		t.Errorf("start.conf contains %q", text)
	}
	d.ctl(t, "restart")
	d.mustExec("insert into t values (2)")
	if got := d.listedStatus(t); got != "online" {
		t.Errorf("pg_lsclusters shows the unmanaged primary as %s", got)
	}
}
