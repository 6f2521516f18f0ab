//go:build linux

package postgres

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/process"
)

// pollFor polls a host for the given time, as an agent does, and returns the last state.
func (h *host) pollFor(limit time.Duration, enough func(engine.State) bool) engine.State {
	h.t.Helper()
	var last engine.State
	for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if last = h.observeState(); enough(last) {
			return last
		}
	}
	return last
}

// TestHungDisk checks that the test commit detects a hung disk on an idle server, where queries still succeed
// from memory. Observe must not block.
func TestHungDisk(t *testing.T) {
	startLongTest(t)
	s := newShim(t)
	a, _ := newPair(t, s.wrapConfig())
	a.pollFor(3*time.Second, func(engine.State) bool { return false })
	a.awaitState("a healthy disk", func(st engine.State) bool { return st.Stalled == 0 && warningText(st) == "" })
	began := time.Now().Add(-engine.StallThreshold) // The stall may include a probe that was already running.
	fix := s.injectFault("hang")
	got := a.pollFor(eventTimeout, func(st engine.State) bool {
		if st.Stalled > time.Since(began) {
			t.Errorf("stalled for %v since %v ago", st.Stalled, time.Since(began))
		}
		return st.Stalled > 2*time.Second
	})
	if got.Stalled <= 2*time.Second || !strings.Contains(warningText(got), "no commit has reached") {
		t.Fatalf("a hung disk: stalled %v, %q", got.Stalled, warningText(got))
	}
	t.Logf("2 s of a stall were seen after %v", time.Since(began))
	fix()
	got = a.pollFor(eventTimeout, func(st engine.State) bool { return st.Stalled == 0 && warningText(st) == "" })
	if got.Stalled != 0 || warningText(got) != "" {
		t.Fatalf("a repaired disk: stalled %v, %q", got.Stalled, warningText(got))
	}
	fenceHung(t, s, a)
}

// fenceHung checks that a server with a hung disk can be fenced immediately.
func fenceHung(t *testing.T, s *shim, a *host) {
	t.Helper()
	fix := s.injectFault("hang")
	a.pollFor(eventTimeout, func(st engine.State) bool { return st.Stalled > 0 })
	a.fence()
	fix()
}

// TestSlowDisk checks that a slow disk under frequent checkpoints does not count as hung.
func TestSlowDisk(t *testing.T) {
	startLongTest(t)
	s := newShim(t)
	a, _ := newPair(t, s.wrapConfig())
	fix := s.injectFault("slow")
	defer fix()
	for range 5 {
		a.mustExec("checkpoint")
		a.awaitState("slow, but not hung", func(st engine.State) bool { return st.Stalled == 0 })
	}
}

// TestPostmasterNotAccepting covers a server that answers on existing connections but accepts no new ones.
func TestPostmasterNotAccepting(t *testing.T) {
	startLongTest(t)
	s := newShim(t)
	a, _ := newPair(t, s.wrapConfig())
	a.pollFor(time.Second, func(engine.State) bool { return false })
	fix := s.injectFault("deaf")
	a.awaitState("deaf", func(st engine.State) bool {
		return st.Stalled > 2*time.Second && strings.Contains(warningText(st), "not answered new connections")
	})
	fix()
	a.awaitState("responds again", func(st engine.State) bool { return st.Stalled == 0 })
}

// TestFullBacklog checks that a full listen backlog counts as a pending probe, although the kernel refuses the
// connection immediately.
func TestFullBacklog(t *testing.T) {
	dir := t.TempDir()
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	check(t, err)
	t.Cleanup(func() { _ = unix.Close(fd) })
	name := filepath.Join(dir, ".s.PGSQL.5")
	check(t, unix.Bind(fd, &unix.SockaddrUnix{Name: name}))
	check(t, unix.Listen(fd, 1))
	for {
		conn, err := net.Dial("unix", name)
		if errors.Is(err, unix.EAGAIN) {
			break
		}
		check(t, err)
		t.Cleanup(func() { _ = conn.Close() })
	}
	check(t, os.WriteFile(filepath.Join(dir, "postmaster.pid"), []byte("77\nx\n0\n5\n"+dir+"\n*\n"), 0o600))
	e := &Engine{cfg: &Config{}}
	e.cfg.DataDir = dir
	connect := func(limit time.Duration) error {
		return e.probeConnect(timeoutContext(t, limit),
			&postmaster.Run{Run: &process.Run{Handle: &process.Handle{Process: process.Process{PID: 77}}}})
	}
	if err := connect(200 * time.Millisecond); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a full backlog: %v", err)
	}
	go func() { // The server responds again.
		for {
			client, _, err := unix.Accept(fd)
			if err != nil {
				return
			}
			go func() {
				_, _ = unix.Read(client, make([]byte, 8))
				_, _ = unix.Write(client, []byte("N"))
				_ = unix.Close(client)
			}()
		}
	}()
	check(t, connect(eventTimeout))
}

// TestConnectProbeRefused checks that an unreachable server raises a warning.
func TestConnectProbeRefused(t *testing.T) {
	startLongTest(t)
	a, _ := newPair(t)
	a.pollFor(time.Second, func(engine.State) bool { return false })
	file, err := postmaster.ReadPidFile(a.Engine.cfg.DataDir)
	check(t, err)
	socket := filepath.Join(file.SocketDir, ".s.PGSQL."+strconv.Itoa(int(file.Port)))
	check(t, os.Rename(socket, socket+".away"))
	got := a.pollFor(eventTimeout, func(st engine.State) bool { return warningText(st) != "" })
	if !strings.Contains(warningText(got), "no such file") {
		t.Errorf("without its socket: %q", warningText(got))
	}
	check(t, os.Rename(socket+".away", socket))
	got = a.pollFor(eventTimeout, func(st engine.State) bool { return warningText(st) == "" })
	if warningText(got) != "" {
		t.Errorf("with its socket restored: %q", warningText(got))
	}
}

// TestSuspended checks that Observe reports a hang, not a state, if the postmaster or the whole server is
// suspended.
func TestSuspended(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	for name, h := range map[string]*host{"primary": a, "mirror": b} {
		h.observeState()
		h.signalPostmaster(unix.SIGSTOP)
		eventually(t, name+", postmaster suspended", func() error {
			if _, err := h.Observe(timeoutContext(t, time.Second)); !errors.Is(err, engine.ErrHung) {
				return errors.Join(errors.New("no hang was reported"), err)
			}
			return nil
		})
		h.signalPostmaster(unix.SIGCONT)
		h.awaitState("recovers", func(st engine.State) bool { return st.Stalled == 0 })
		found, err := postmaster.ServerProcesses(h.cfg.DataDir)
		check(t, err)
		for _, p := range found.Children {
			_ = unix.Kill(p.PID, unix.SIGSTOP) // A process that answers a connect probe exits shortly afterwards.
		}
		if _, err := h.Observe(timeoutContext(t, 300*time.Millisecond)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s, all but its postmaster suspended: %v", name, err)
		}
		for _, p := range h.serverProcesses() {
			_ = unix.Kill(p.PID, unix.SIGCONT)
		}
		h.awaitState("recovers", func(st engine.State) bool { return st.Running })
	}
}

// TestReadOnlyDisk checks that a server that cannot write WAL exits even without clients, because of the engine's
// test commit.
func TestReadOnlyDisk(t *testing.T) {
	startLongTest(t)
	s := newShim(t)
	a, _ := newPair(t, s.wrapConfig())
	a.observeState()
	fix := s.injectFault("readonly")
	defer fix()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			select {
			case <-a.Exits():
				return
			case <-time.After(50 * time.Millisecond):
				_, _ = a.Observe(t.Context())
			}
		}
	}()
	select {
	case <-ended:
	case <-time.After(eventTimeout):
		t.Fatal("the server keeps running on a read-only disk")
	}
	check(t, a.Stop(timeoutContext(t, eventTimeout)))
	if got := a.observeState(); got.Running {
		t.Errorf("%+v", got)
	}
}
