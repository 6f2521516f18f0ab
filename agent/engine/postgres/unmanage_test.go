//go:build linux

package postgres

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

func (h *host) letGo() {
	h.t.Helper()
	check(h.t, h.LetGo(timeoutContext(h.t, eventTimeout)))
}

// gateFiles lists the parts of the restart gate that exist in the data directory.
func (h *host) gateFiles() string {
	h.t.Helper()
	var found []string
	for _, name := range []string{pgconf.StandbySignal, pgconf.RestFile, pgconf.RunFile} {
		if filesys.Exists(h.inst.Path(name)) {
			found = append(found, name)
		}
	}
	text, err := os.ReadFile(h.inst.AdminFile())
	check(h.t, err)
	if strings.Contains(string(text), "include '") {
		found = append(found, "include")
	}
	return strings.Join(found, " ")
}

const wholeGate = pgconf.StandbySignal + " " + pgconf.RestFile + " " + pgconf.RunFile + " include"

// TestLetGo checks that a primary with an attached mirror keeps working on its own at the same address, across a
// reload and a manual restart, and can be paired again.
func TestLetGo(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	before := a.observeState()
	a.letGo()
	b.crashServer()
	c := a.newClient()
	c.mustExec("insert into t values (1)")
	if got := a.observeState(); got.Commits != engine.CommitsAlone || got.Run != before.Run {
		t.Errorf("after LetGo: %+v", got)
	}
	if n := c.queryValue("select count(*) from pg_replication_slots"); n != "0" {
		t.Errorf("%s slots left", n)
	}
	if got := a.gateFiles(); got != pgconf.RunFile {
		t.Errorf("files left: %s", got)
	}

	// A reload applies the administrator's changes, and commits need no mirror.
	text, err := os.ReadFile(a.inst.AdminFile())
	check(t, err)
	check(t, os.WriteFile(a.inst.AdminFile(), append(text, "work_mem = '5MB'\n"...), 0o600))
	c.mustExec("select pg_reload_conf()")
	eventually(t, "a reload", func() error {
		if got := c.queryValue("show work_mem"); got != "5MB" {
			return errors.New(got)
		}
		return nil
	})
	c.mustExec("insert into t values (2)")
	a.letGo()
	c.mustExec("insert into t values (3)")

	a.byHand("-w", "-m", "fast", "stop")
	a.byHand("-w", "start")
	a.awaitState("a primary, started by hand", func(s engine.State) bool {
		return s.Role == engine.RolePrimary && s.Commits == engine.CommitsAlone && s.Run != before.Run
	})
	c = a.newClient()
	c.mustExec("insert into t values (4)")
	if got := c.queryValue("select count(*) || current_setting('config_file') from t"); got != "4"+a.inst.AdminFile() {
		t.Errorf("rows and configuration: %s", got)
	}
	a.letGo()
	if got := a.gateFiles(); got != "" {
		t.Errorf("files left: %s", got)
	}

	a.becomePrimary(b)
	if got := a.observeState(); got.Commits != engine.CommitsHeld {
		t.Errorf("in a pair again: %+v", got)
	}
	// It was adopted without a restart, so it does not read run.conf.
	if got := a.gateFiles(); got != pgconf.StandbySignal+" "+pgconf.RestFile+" include" {
		t.Errorf("in a pair again, gated by %s", got)
	}
	b.becomeMirror(a)
	a.mustExec("insert into t values (5)")
}

// TestLetGoRestart checks that "pg_ctl restart" yields an unmanaged server, and that every call that resumes
// management reinstalls the gate, even during the same run.
func TestLetGoRestart(t *testing.T) {
	startLongTest(t)
	a, b := serveAlone(t)
	for _, again := range []struct {
		how  string
		take func() error
		role engine.Role
	}{
		{"promote", func() error { return a.Promote(timeoutContext(t, eventTimeout), b.asPeer()) }, engine.RolePrimary},
		{"release", func() error { return a.ReleaseCommits(timeoutContext(t, eventTimeout)) }, engine.RolePrimary},
		{"hold", func() error { return a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()) }, engine.RolePrimary},
		{"stand by", func() error { return a.becomeStandby(timeoutContext(t, eventTimeout)) }, engine.RoleMirror},
	} {
		a.letGo()
		check(t, again.take())
		if got := a.gateFiles(); got != wholeGate || a.observeState().Role != again.role {
			t.Errorf("after %s: %v, gated by %s", again.how, a.observeState().Role, got)
		}
	}
	a.becomePrimary(b)
	a.letGo()
	a.byHand("-w", "-m", "fast", "restart")
	a.awaitState("a primary, restarted by hand", func(s engine.State) bool {
		return s.Role == engine.RolePrimary && s.Commits == engine.CommitsAlone
	})
	a.mustExec("insert into t values (1)")
}

// TestLetGoFollows checks that after LetGo an instance can become a new pair's mirror, with a restart gate.
func TestLetGoFollows(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	a.letGo()
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	a.letGo()
	b.becomePrimary(a)
	a.becomeMirror(b)
	if got := a.gateFiles(); got != wholeGate || !a.observeState().Following {
		t.Errorf("%+v, gated by %s", a.observeState(), got)
	}
}

// TestLetGoStopped checks that LetGo works on a stopped primary.
func TestLetGoStopped(t *testing.T) {
	startLongTest(t)
	a, _ := serveAlone(t)
	a.mustExec("insert into t values (1)")
	a.crashServer()
	a.letGo()
	a.letGo()
	if got := a.gateFiles(); got != "" {
		t.Errorf("files left: %s", got)
	}
	a.byHand("-w", "start")
	c := a.newClient()
	c.mustExec("insert into t values (2)")
	if n := c.queryValue("select count(*) from t"); n != "2" {
		t.Errorf("%s rows", n)
	}
}

// TestLetGoByHand checks that LetGo works on a manually promoted primary that holds all commits.
func TestLetGoByHand(t *testing.T) {
	startLongTest(t)
	a, _ := serveAlone(t)
	a.crashServer()
	a.byHand("-w", "-o", a.handOptions(), "start")
	a.byHand("-w", "promote")
	a.mustWait("insert into t values (1)")
	a.letGo()
	a.mustExec("insert into t values (2)")
	if got := a.gateFiles(); got != "" {
		t.Errorf("files left: %s", got)
	}
}

// TestLetGoCopy checks that a standby stays a standby, running or not, and that incomplete data stays incomplete.
func TestLetGoCopy(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	b.letGo()
	a.mustExec("insert into t values (1)")
	if got := b.observeState(); got.Role != engine.RoleMirror || !got.Following {
		t.Errorf("a standby after LetGo: %+v", got)
	}
	b.crashServer()
	b.letGo()
	if got := b.gateFiles(); got != wholeGate {
		t.Errorf("a standby is gated by %s", got)
	}
	b.byHand("-w", "-o", b.handOptions(), "start")
	b.awaitState("a standby, started by hand", func(s engine.State) bool { return s.Role == engine.RoleMirror })
	b.byHand("-w", "-m", "fast", "stop")

	// A base backup that was never started has a primary's pg_control.
	a.crashServer()
	for _, name := range []string{pgconf.IncompleteFile, "backup_label"} {
		check(t, os.WriteFile(a.inst.Path(name), nil, 0o600))
		a.letGo()
		if got := a.gateFiles(); got != wholeGate {
			t.Errorf("with %s gated by %s", name, got)
		}
		check(t, os.Remove(a.inst.Path(name)))
	}
	empty := newHost(t, t.TempDir(), "c")
	empty.letGo()
}

// TestLetGoCutShort interrupts LetGo after each step. The server must still start, as a standby until the last
// step, and a second call must finish the work.
func TestLetGoCutShort(t *testing.T) {
	startLongTest(t)
	a, _ := newHosts(t)
	steps := 1
	for done := 0; done <= steps; done++ {
		check(t, a.ensureGate())
		files, err := dbuser.Open(a.Engine.cfg.DataDir, a.user)
		check(t, err)
		all := a.gateRemovalSteps(files, nil, "")
		steps = len(all)
		for _, step := range all[:done] {
			check(t, step())
		}
		files.Close()
		if got := filesys.Exists(a.inst.Path(pgconf.StandbySignal)); got != (done < steps) {
			t.Errorf("after %d of %d steps it is a standby: %v", done, steps, got)
		}
		if _, err := a.inst.PlainValue(t.Context(), "port"); err != nil {
			t.Errorf("after %d of %d steps: %v", done, steps, err)
		}
		a.letGo()
		if got := a.gateFiles(); got != "" {
			t.Errorf("after %d of %d steps, and once more: %s", done, steps, got)
		}
	}
}

// TestLetGoFenced checks that the gate is complete after a fence at any point of LetGo.
func TestLetGoFenced(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	for _, after := range []int{0, 10, 30, 60, 100} {
		a.becomePrimary(b)
		result := make(chan error, 1)
		// LetGo first cancels the deferred steps. A fence that has ended before then would not interrupt it.
		began, cancel := context.WithCancel(t.Context())
		a.afterRelease.Start(t.Context(), a.tasks.Until(nil), func(ctx context.Context) { <-ctx.Done(); cancel() })
		go func() { result <- a.LetGo(t.Context()) }()
		<-began.Done()
		time.Sleep(time.Duration(after) * time.Millisecond) // The fence must work at any moment.
		a.fence()
		if err := <-result; err != nil && !errors.Is(err, engine.ErrFenced) {
			t.Errorf("after %d ms: %v", after, err)
		}
		if got := a.gateFiles(); got != wholeGate {
			t.Errorf("after %d ms: fenced and gated by %s", after, got)
		}
	}

	// A fence between two steps restores the gate after the last completed step.
	files, err := dbuser.Open(a.Engine.cfg.DataDir, a.user)
	check(t, err)
	defer files.Close()
	result := make(chan error, 1)
	a.gating.Lock()
	go func() { result <- a.Fence(t.Context()) }()
	time.Sleep(20 * time.Millisecond) // Long enough for the fence to finish if it did not wait.
	for _, step := range a.gateRemovalSteps(files, nil, "") {
		check(t, step())
	}
	a.gating.Unlock()
	check(t, <-result)
	if got := a.gateFiles(); got != pgconf.StandbySignal+" "+pgconf.RestFile+" include" {
		t.Errorf("fenced between two steps and gated by %s", got)
	}
}

// TestLetGoConfigElsewhere checks that the administrator's file keeps its content, owner and permissions. Its
// listen settings stay in effect, and missing ones are prepended. It runs alone, because it sets the process's umask.
func TestLetGoConfigElsewhere(t *testing.T) {
	a, b := newHosts(t)
	elsewhere := a.cfg.SocketDir + "/postgresql.conf"
	text, err := os.ReadFile(a.inst.Path("postgresql.conf"))
	check(t, err)
	_, port, _ := net.SplitHostPort(a.cfg.Listen)
	reported := "listen_addresses = 'localhost'\nport = " + port // No trailing newline.
	text = append(text, reported...)
	check(t, os.Remove(a.inst.Path("postgresql.conf")))
	check(t, os.WriteFile(elsewhere, text, 0o600))
	check(t, os.Chown(elsewhere, os.Geteuid(), a.user.GID))
	check(t, os.Chmod(elsewhere, 0o644))
	a.cfg.ConfigFile = elsewhere
	check(t, a.Engine.Close())
	a.openEngine()
	former := unix.Umask(0o077) // A strict umask must not make the file unreadable for the server.
	defer unix.Umask(former)
	for range 2 {
		a.becomePrimary(b)
		a.letGo()
		got, err := os.ReadFile(elsewhere)
		check(t, err)
		first, rest, _ := strings.Cut(string(got), "unix_socket_directories = '"+a.cfg.SocketDir+"'"+listenNote+"\n")
		if strings.Count(first, listenNote) != 2 || rest != string(text)+"\n" {
			t.Errorf("the configuration begins with %q and ends with %q", first, rest[max(0, len(rest)-200):])
		}
		info, err := os.Stat(elsewhere)
		check(t, err)
		stat := info.Sys().(*syscall.Stat_t)
		if info.Mode().Perm() != 0o644 || int(stat.Uid) != os.Geteuid() || int(stat.Gid) != a.user.GID {
			t.Errorf("the configuration is %v of %d:%d", info.Mode(), stat.Uid, stat.Gid)
		}
	}
	a.signalPostmaster(unix.SIGINT)
	a.awaitState("stopped", func(s engine.State) bool { return !s.Running })
	a.byHand("-w", "-o", "-c config_file="+elsewhere, "start")
	if got := a.newClient().queryValue("show listen_addresses"); got != "localhost" {
		t.Errorf("it listens at %s", got)
	}
}
