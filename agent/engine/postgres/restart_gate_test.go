//go:build linux

package postgres

import (
	"os"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/test/testenv"
)

// serveAlone makes the host a primary with released commits, the state in which a manual start is most dangerous.
func serveAlone(t *testing.T, change ...func(*Config)) (a, b *host) {
	t.Helper()
	a, b = newHosts(t, change...)
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.awaitDeferred(a.releasePlan) // It would repair the gate while a test changes it.
	a.mustExec("create table t (n int)")
	return a, b
}

// TestStartByHand checks that a manual start after a crash yields a standby, which acknowledges nothing if it is
// promoted manually. The agent then takes it over again.
func TestStartByHand(t *testing.T) {
	t.Parallel()
	a, b := serveAlone(t)
	a.crashServer()
	a.byHand("-w", "-o", a.handOptions(), "start")
	a.awaitState("a standby, started by hand", func(s engine.State) bool { return s.Role == engine.RoleMirror })
	a.byHand("-w", "promote")
	a.awaitState("promoted by hand", func(s engine.State) bool {
		return s.Role == engine.RolePrimary && s.Commits == engine.CommitsUnknown
	})
	a.mustWait("insert into t values (1)")

	if err := a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()); err == nil {
		t.Error("commits of a server that reads other settings were held")
	}
	a.becomePrimary(b)
	if got := a.observeState(); got.Commits != engine.CommitsHeld {
		t.Fatalf("managed again: %+v", got)
	}
	if _, err := os.Stat(a.inst.Path(pgconf.StandbySignal)); err != nil {
		t.Error(err)
	}
}

// TestCutShort interrupts a promotion after PostgreSQL has removed standby.signal and before the engine restores
// it. A manual start then yields a primary, which must acknowledge nothing.
func TestCutShort(t *testing.T) {
	startLongTest(t)
	a, _ := serveAlone(t)
	a.crashServer()
	check(t, os.Remove(a.inst.Path(pgconf.StandbySignal)))
	a.byHand("-w", "-o", a.handOptions(), "start")
	a.awaitState("a primary, started by hand", func(s engine.State) bool { return s.Role == engine.RolePrimary })
	a.mustWait("insert into t values (1)")
	check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
	if got := a.observeState(); got.Role != engine.RoleMirror {
		t.Errorf("%+v", got)
	}
}

// TestRestartByHand: "pg_ctl restart" repeats the last command line, which must not be the one under which
// commits were released.
func TestRestartByHand(t *testing.T) {
	startLongTest(t)
	a, _ := serveAlone(t)
	a.byHand("-w", "-m", "fast", "-o", a.handOptions(), "restart")
	a.awaitState("a standby, restarted by hand", func(s engine.State) bool { return s.Role == engine.RoleMirror })
	c := a.newClient()
	if got := c.queryValue("show synchronous_standby_names"); got != pgconf.HeldForNobody {
		t.Errorf("commits are held for %q", got)
	}
	if got := c.queryValue("show config_file"); got != a.inst.AdminFile() {
		t.Errorf("the restarted server reads %s", got)
	}
}

// TestGateOpen: an administrator's setting that would let a start by hand acknowledge commits is found
// before the instance becomes primary.
func TestGateOpen(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	auto := a.inst.Path("postgresql.auto.conf")
	check(t, os.WriteFile(auto, []byte("synchronous_standby_names = ''\n"), 0o600))
	check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
	a.awaitNotReady("promote_hold_commits", "ALTER SYSTEM RESET")
	if err := a.Promote(timeoutContext(t, eventTimeout), b.asPeer()); err == nil {
		t.Error("promoted with an open gate")
	}
	if got := a.observeState(); got.Role != engine.RoleMirror {
		t.Errorf("it became %v", got.Role)
	}
}

// TestStandbyMadeByHand checks that a standby created with pg_basebackup -R streams from the pair's primary and
// can be promoted, although postgresql.auto.conf names another upstream.
func TestStandbyMadeByHand(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	_, port, _ := strings.Cut(testenv.AddressFor(t), ":") // An unused port.
	check(t, appendText(b.inst.Path(pgconf.AutoConf),
		"work_mem = '7MB'\nprimary_conninfo = 'host=127.0.0.1 port="+port+"'\nprimary_slot_name = 'other'\n"))
	b.becomeMirror(a)
	a.crashServer()
	b.becomePrimary(a)
	if got := b.newClient().queryValue("show work_mem"); got != "7MB" {
		t.Errorf("work_mem is %s: other ALTER SYSTEM settings were lost", got)
	}
}

// TestConfigElsewhere: Debian keeps the configuration outside the data directory.
func TestConfigElsewhere(t *testing.T) {
	startLongTest(t)
	a, _ := newHosts(t)
	elsewhere := a.cfg.SocketDir + "/postgresql.conf"
	check(t, os.Rename(a.inst.Path("postgresql.conf"), elsewhere))
	a.cfg.ConfigFile = elsewhere
	check(t, a.Engine.Close())
	a.openEngine()
	check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
	text, err := os.ReadFile(elsewhere)
	check(t, err)
	if n := strings.Count(string(text), "witness-agent"); n != 1 {
		t.Errorf("the configuration has %d agent lines", n)
	}
	if err := a.checkRest(timeoutContext(t, eventTimeout)); a.observeState().Role != engine.RoleMirror || err != nil {
		t.Errorf("%+v, gate: %v", a.observeState(), err)
	}
}
