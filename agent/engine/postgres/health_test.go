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
	"github.com/witnessd/witnessd/agent/engine/internal/process"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
)

// watched looks at a host as an agent does, for so long, and returns the last look.
func (h *host) watched(limit time.Duration, enough func(engine.State) bool) engine.State {
	h.t.Helper()
	var last engine.State
	for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if last = h.observeState(); enough(last) {
			return last
		}
	}
	return last
}

// TestHungDisk: health checks are answered from memory and no commit ends. The engine notices it by a commit of its
// own, without Observe being held up, on a server to which no client writes.
func TestHungDisk(t *testing.T) {
	thorough(t)
	s := newShim(t)
	a, _ := newPair(t, s.under())
	a.watched(3*time.Second, func(engine.State) bool { return false })
	a.awaitState("a well disk", func(st engine.State) bool { return st.Stalled == 0 && warningText(st) == "" })
	began := time.Now().Add(-engine.StallThreshold) // What was tried then may take part in it.
	fix := s.do("hang")
	got := a.watched(ample, func(st engine.State) bool {
		if st.Stalled > time.Since(began) {
			t.Errorf("stalled for %v since %v ago", st.Stalled, time.Since(began))
		}
		return st.Stalled > 2*time.Second
	})
	if got.Stalled <= 2*time.Second || !strings.Contains(warningText(got), "has taken no commit") {
		t.Fatalf("a hung disk: stalled %v, %q", got.Stalled, warningText(got))
	}
	t.Logf("2 s of a stall were seen after %v", time.Since(began))
	fix()
	got = a.watched(ample, func(st engine.State) bool { return st.Stalled == 0 && warningText(st) == "" })
	if got.Stalled != 0 || warningText(got) != "" {
		t.Fatalf("a repaired disk: stalled %v, %q", got.Stalled, warningText(got))
	}
	fenceHung(t, s, a)
}

// fenceHung: a server whose disk hangs can be fenced at once.
func fenceHung(t *testing.T, s *shim, a *host) {
	t.Helper()
	fix := s.do("hang")
	a.watched(ample, func(st engine.State) bool { return st.Stalled > 0 })
	a.fence()
	fix()
}

// TestSlowDisk: a disk under a storm of checkpoints is slow, and nothing hangs.
func TestSlowDisk(t *testing.T) {
	thorough(t)
	s := newShim(t)
	a, _ := newPair(t, s.under())
	fix := s.do("slow")
	defer fix()
	for range 5 {
		a.mustExec("checkpoint")
		a.awaitState("slow, and not taken for hung", func(st engine.State) bool { return st.Stalled == 0 })
	}
}

// TestDeafPostmaster: the server answers on the connections that it has, and no new client gets in.
func TestDeafPostmaster(t *testing.T) {
	thorough(t)
	s := newShim(t)
	a, _ := newPair(t, s.under())
	a.watched(time.Second, func(engine.State) bool { return false })
	fix := s.do("deaf")
	a.awaitState("deaf", func(st engine.State) bool {
		return st.Stalled > 2*time.Second && strings.Contains(warningText(st), "no new client")
	})
	fix()
	a.awaitState("responds again", func(st engine.State) bool { return st.Stalled == 0 })
}

// TestFullBacklog: where no more clients may even wait, the kernel refuses at once. That is a server which answers
// none, and not a knock that has ended.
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
	knock := func(limit time.Duration) error {
		return e.probeConnect(within(t, limit),
			&postmaster.Run{Run: &process.Run{Handle: &process.Handle{Process: process.Process{PID: 77}}}})
	}
	if err := knock(200 * time.Millisecond); !errors.Is(err, context.DeadlineExceeded) {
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
	check(t, knock(ample))
}

// TestKnockRefused: a server that nobody can reach is told of.
func TestKnockRefused(t *testing.T) {
	thorough(t)
	a, _ := newPair(t)
	a.watched(time.Second, func(engine.State) bool { return false })
	file, err := postmaster.ReadPidFile(a.Engine.cfg.DataDir)
	check(t, err)
	socket := filepath.Join(file.SocketDir, ".s.PGSQL."+strconv.Itoa(int(file.Port)))
	check(t, os.Rename(socket, socket+".away"))
	got := a.watched(ample, func(st engine.State) bool { return warningText(st) != "" })
	if !strings.Contains(warningText(got), "no such file") {
		t.Errorf("without its socket: %q", warningText(got))
	}
	check(t, os.Rename(socket+".away", socket))
	got = a.watched(ample, func(st engine.State) bool { return warningText(st) == "" })
	if warningText(got) != "" {
		t.Errorf("with it again: %q", warningText(got))
	}
}

// TestSuspended: a suspended postmaster, and a server that is suspended as a whole, are no states but hang.
func TestSuspended(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	for name, h := range map[string]*host{"primary": a, "mirror": b} {
		h.observeState()
		h.signalPostmaster(unix.SIGSTOP)
		eventually(t, name+", postmaster suspended", func() error {
			if _, err := h.Observe(within(t, time.Second)); !errors.Is(err, engine.ErrHung) {
				return errors.Join(errors.New("it is not seen to hang"), err)
			}
			return nil
		})
		h.signalPostmaster(unix.SIGCONT)
		h.awaitState("goes on", func(st engine.State) bool { return st.Stalled == 0 })
		found, err := postmaster.ServerProcesses(h.cfg.DataDir)
		check(t, err)
		for _, p := range found.Children {
			_ = unix.Kill(p.PID, unix.SIGSTOP) // What greets a client is gone a moment later.
		}
		if _, err := h.Observe(within(t, 300*time.Millisecond)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s, all but its postmaster suspended: %v", name, err)
		}
		for _, p := range h.serverProcesses() {
			_ = unix.Kill(p.PID, unix.SIGCONT)
		}
		h.awaitState("goes on", func(st engine.State) bool { return st.Running })
	}
}

// TestReadOnlyDisk: a server that cannot write its log ends, also if no client writes: the engine's own commit
// makes it notice.
func TestReadOnlyDisk(t *testing.T) {
	thorough(t)
	s := newShim(t)
	a, _ := newPair(t, s.under())
	a.observeState()
	fix := s.do("readonly")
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
	case <-time.After(ample):
		t.Fatal("the server lives on a read-only disk")
	}
	check(t, a.Stop(within(t, ample)))
	if got := a.observeState(); got.Running {
		t.Errorf("%+v", got)
	}
}
