//go:build linux

package postgres

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/testenv"
)

// TestAdoptDebian adopts a Debian cluster under load, without a restart or a change to the administrator's files.
// Commits can be held and released, also after an agent restart. The server then restarts as a standby, which can
// be promoted as usual.
func TestAdoptDebian(t *testing.T) {
	startLongTest(t)
	for _, way := range []struct{ name, settings, initArg string }{
		{"checksums", "wal_level = logical\nwork_mem = '7MB'\n", "--data-checksums"},
		{"no checksums", "", "--no-instructions"},
	} {
		t.Run(way.name, func(t *testing.T) {
			t.Parallel()
			base := newBase(t)
			a := newDebian(t, base, "a", way.settings, way.initArg)
			b := newHost(t, base, "b")
			a.createObjects(t, base)
			before := readFiles(t, a.etc)
			first := a.observeState()
			l := a.startLoad()
			l.awaitMore(t)

			held := time.Now()
			a.becomePrimary(b)
			if got := a.observeState(); got.Run != first.Run || got.Commits != engine.CommitsHeld ||
				got.Role != engine.RolePrimary {
				t.Fatalf("adopted: %+v, first %+v", got, first)
			}
			a.mustWait("insert into t values (2)")
			check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
			l.awaitMore(t)
			t.Logf("longest commit wait %v, during %v of holding for an absent mirror",
				time.Duration(l.gap.Load()), time.Since(held))
			a.assertOneFileAdded(before)

			check(t, a.Engine.Close())
			a.openEngine()
			if got := a.observeState(); got.Run != first.Run || got.Commits != engine.CommitsAlone {
				t.Errorf("found again: %+v", got)
			}
			check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
			a.mustWait("insert into t values (3)")
			check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
			l.awaitMore(t)

			a.fence()
			if len(a.serverProcesses()) != 0 || filesys.Exists(a.inst.Path(postmaster.AdoptedFile)) {
				t.Error("the fenced server or its settings still exist")
			}
			a.awaitPostmasterReaped()
			a.ctl(t, "start")
			if got := a.observeState(); got.Role != engine.RoleMirror {
				t.Errorf("started by pg_ctlcluster: %+v", got)
			}
			if got := a.newClient().queryValue("show synchronous_standby_names"); got != pgconf.HeldForNobody {
				t.Errorf("commits are held for %q", got)
			}
			a.becomePrimary(b)
			if got := a.observeState(); got.Commits != engine.CommitsHeld || got.SystemID != first.SystemID {
				t.Errorf("promoted: %+v", got)
			}
			if r, err := a.currentRun(); err != nil || !r.Managed {
				t.Errorf("not started by the agent: %+v, %v", r, err)
			}
			rows := parseNumber(t, a.queryValue("select count(*) from t where n = 1"))
			if acknowledged := int(l.rows.Load()); rows < acknowledged {
				t.Errorf("%d rows, %d were acknowledged", rows, acknowledged)
			}
			a.assertOneFileAdded(before)
		})
	}
}

// awaitPostmasterReaped waits until init has reaped the last postmaster. Until then a manual start takes it for a
// running server.
func (h *host) awaitPostmasterReaped() {
	h.t.Helper()
	file, err := postmaster.ReadPidFile(h.cfg.DataDir)
	if err != nil {
		return
	}
	eventually(h.t, "the last postmaster is reaped", func() error {
		if err := unix.Kill(file.PID, 0); !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("process %d is not reaped: %w", file.PID, err)
		}
		return nil
	})
}

// assertOneFileAdded checks that the administrator's files are unchanged and that the agent has added one.
func (d *debian) assertOneFileAdded(before map[string]string) {
	d.t.Helper()
	after := readFiles(d.t, d.etc)
	own := after["conf.d/"+pgconf.IncludeName]
	if strings.TrimRight(own, "\n") != pgconf.IncludeLine(d.inst.Path(pgconf.RestFile)) {
		d.t.Errorf("the agent's file has %q", own)
	}
	delete(after, "conf.d/"+pgconf.IncludeName)
	sameFiles(d.t, before, after)
}

func sameFiles(t *testing.T, before, after map[string]string) {
	t.Helper()
	names := slices.Concat(slices.Collect(maps.Keys(before)), slices.Collect(maps.Keys(after)))
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if before[name] != after[name] {
			t.Errorf("%s changed from %.200q to %.200q", name, before[name], after[name])
		}
	}
}

// TestAdoptedRestart checks that an adopted primary's released commits do not carry over to the next run, if it
// is restarted manually or crashes while no agent runs.
func TestAdoptedRestart(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	first := a.startedByHand()
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.mustExec("create table t (n int)")
	if got := a.observeState(); got.Run != first.Run {
		t.Fatalf("it was restarted: %+v", got)
	}
	check(t, a.Engine.Close())
	a.byHand("-w", "-m", "fast", "-o", a.handOptions(), "restart")
	if !filesys.Exists(a.inst.Path(postmaster.AdoptedFile)) {
		t.Fatal("adopted.conf was removed too early, so the test proves nothing")
	}
	a.byHand("-w", "promote")
	a.byHand("reload")
	if got := a.newClient().queryValue("show synchronous_standby_names"); got != pgconf.HeldForNobody {
		t.Errorf("commits are held for %q", got)
	}
	a.mustWait("insert into t values (1)")

	a.openEngine()
	a.awaitState("the finished run's file is removed", func(engine.State) bool {
		return !filesys.Exists(a.inst.Path(postmaster.AdoptedFile))
	})
	a.becomePrimary(b)
	if got := a.observeState(); got.Commits != engine.CommitsHeld {
		t.Errorf("adopted again: %+v", got)
	}
	a.crashServer()
	eventually(t, "the file of the dead run removed", func() error {
		if filesys.Exists(a.inst.Path(postmaster.AdoptedFile)) {
			return errors.New("it still exists")
		}
		return nil
	})
}

// startedByHand starts the host's server without the agent.
func (h *host) startedByHand(settings ...string) engine.State {
	h.t.Helper()
	_, port, _ := strings.Cut(h.cfg.Listen, ":")
	text := "port = " + port + "\nlisten_addresses = '127.0.0.1'\nunix_socket_directories = '" + h.cfg.SocketDir + "'\n"
	check(h.t, appendText(h.inst.Path("postgresql.conf"), text+strings.Join(settings, "\n")+"\n"))
	h.byHand("-w", "start")
	return h.awaitState("a primary, started by hand", func(s engine.State) bool { return s.Role == engine.RolePrimary })
}

// TestUnfit checks that a primary is restarted if adoption requires it, but left unchanged if a restart would
// fail or not help.
func TestUnfit(t *testing.T) {
	startLongTest(t)
	for name, way := range map[string]struct {
		settings string // in force before the first start
		later    string // added while it runs
		sql      string
		change   func(*Config)
		wantErr  string // of the error; "" if it is restarted
	}{
		"wal_level minimal":      {settings: "wal_level = minimal\nmax_wal_senders = 0", wantErr: "wal_level is minimal"},
		"changed, not restarted": {settings: "max_wal_senders = 1", later: "max_wal_senders = 5"},
		"no senders":             {settings: "max_wal_senders = 1", wantErr: "max_wal_senders is 1"},
		"no slots":               {settings: "max_replication_slots = 0", wantErr: "max_replication_slots is 0"},
		"another port":           {change: func(c *Config) { c.Listen = testenv.AddressFor(t) }},
		"another address":        {settings: "listen_addresses = '127.0.0.2'"},
		"broken":                 {later: "work_mem = 'many", wantErr: "would not start again"},
		"alter system":           {sql: "alter system set synchronous_standby_names = 'x'", wantErr: "ALTER SYSTEM RESET"},
		"other config":           {change: func(c *Config) { c.ConfigFile = "/etc/hostname" }, wantErr: "set config_file"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := newHosts(t)
			if way.settings == "listen_addresses = '127.0.0.2'" {
				way.settings += "\nunix_socket_directories = '" + a.cfg.SocketDir + "'"
			}
			first := a.startedByHand(way.settings)
			before := readFiles(t, a.cfg.DataDir)["postgresql.conf"]
			if way.sql != "" {
				_, err := a.actionConn.Query(timeoutContext(t, eventTimeout), a.current, way.sql)
				check(t, err)
			}
			check(t, appendText(a.inst.Path("postgresql.conf"), way.later+"\n"))
			if way.change != nil {
				way.change(&a.cfg)
				check(t, a.Engine.Close())
				a.openEngine()
			}
			err := a.Promote(timeoutContext(t, eventTimeout), b.asPeer())
			switch got := a.observeState(); {
			case way.wantErr == "" && (err != nil || got.Run == first.Run || got.Commits != engine.CommitsHeld):
				t.Errorf("not restarted: %+v, %v", got, err)
			case way.wantErr != "" && (err == nil || !strings.Contains(err.Error(), way.wantErr)):
				t.Errorf("%v", err)
			case way.wantErr != "" && (got.Run != first.Run || got.Role != engine.RolePrimary):
				t.Errorf("not left as it was: %+v", got)
			case way.wantErr != "" && (filesys.Exists(a.inst.Path(pgconf.StandbySignal)) ||
				readFiles(t, a.cfg.DataDir)["postgresql.conf"] != before+way.later+"\n"):
				t.Error("files were changed despite the refusal")
			}
		})
	}
}

// TestAdoptOverridden checks that a setting after the agent's include line prevents adoption. The primary keeps
// running, and commits neither hang nor count as held.
func TestAdoptOverridden(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.startedByHand()
	check(t, a.ensureGate())
	check(t, os.Remove(a.inst.Path(pgconf.StandbySignal)))
	check(t, appendText(a.inst.Path("postgresql.conf"), "synchronous_standby_names = ''\n"))
	if err := a.Promote(timeoutContext(t, eventTimeout), b.asPeer()); err == nil {
		t.Error("promoted although the agent's settings have no effect")
	}
	if filesys.Exists(a.inst.Path(postmaster.AdoptedFile)) {
		t.Error("the adopted file was left behind")
	}
}

// TestLetGoAdopted checks that LetGo restores an adopted primary without a restart.
func TestLetGoAdopted(t *testing.T) {
	startLongTest(t)
	base := newBase(t)
	a := newDebian(t, base, "a", "")
	b := newHost(t, base, "b")
	before := readFiles(t, a.etc)
	first := a.observeState()
	c := a.newClient()
	a.becomePrimary(b)
	a.letGo()
	c.mustExec("create table t (n int)")
	eventually(t, "the reload", func() error {
		if got := c.queryValue("show restart_after_crash"); got != "on" {
			return errors.New("restart_after_crash is " + got)
		}
		return nil
	})
	sameFiles(t, before, readFiles(t, a.etc))
	if filesys.Exists(a.inst.Path(pgconf.AgentDir)) || filesys.Exists(a.inst.Path(pgconf.StandbySignal)) {
		t.Error("agent files are left in the data directory")
	}
	a.ctl(t, "restart")
	if got := a.observeState(); got.Role != engine.RolePrimary || got.Run == first.Run ||
		got.Commits != engine.CommitsAlone {
		t.Errorf("%+v", got)
	}
	a.mustExec("insert into t values (1)")
}

// TestDebianMirror clones a mirror in Debian's layout, fails over to it, and rejoins the adopted former primary
// as its mirror.
func TestDebianMirror(t *testing.T) {
	startLongTest(t)
	base := newBase(t)
	a, b := newDebian(t, base, "a", "wal_log_hints = on\n"), newDebian(t, base, "b", "")
	for sql := range strings.SplitSeq(replicationRole, ";") {
		a.mustExec(sql)
	}
	b.ctl(t, "stop")
	check(t, os.RemoveAll(b.cfg.DataDir))
	a.becomePrimary(b.host)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.mustExec("create table t (n int)")
	b.becomeMirror(a.host)
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	a.mustExec("insert into t values (1)")
	if n := b.queryValue("select count(*) from t"); n != "1" {
		eventually(t, "the row", func() error {
			if n := b.queryValue("select count(*) from t"); n != "1" {
				return errors.New(n)
			}
			return nil
		})
	}
	a.crashServer()
	b.becomePrimary(a.host)
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.becomeMirror(b.host)
	b.mustExec("insert into t values (2)")
	a.awaitState("follows", func(s engine.State) bool { return s.Following })
}

// TestPatroniTracesAllowFailover: a file that Patroni left does not stop the promotion of the agent's mirror.
func TestPatroniTracesAllowFailover(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.crashServer()
	check(t, os.WriteFile(b.inst.Path("patroni.dynamic.json"), []byte("{}"), 0o600))
	check(t, os.Remove(b.inst.Path(pgconf.RestFile)))
	peer := a.asPeer()
	peer.Alone = true
	check(t, b.Promote(timeoutContext(t, eventTimeout), peer))
}
