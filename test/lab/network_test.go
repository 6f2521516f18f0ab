//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/testenv"
)

// newWiredNetwork creates a network whose links can be degraded if lines is true.
func newWiredNetwork(t *testing.T, lines bool, machines ...string) (*network, map[string]*namespace) {
	t.Helper()
	requireRoot(t)
	n, err := newNetwork("test")
	must(t, err)
	t.Cleanup(n.close)
	n.lines = lines
	spaces := map[string]*namespace{}
	for _, p := range machines {
		if spaces[p], err = n.addMachine(p); err != nil {
			t.Fatal(err)
		}
	}
	return n, spaces
}

// startEcho listens in the machine's namespace and sends back what it reads.
func startEcho(t *testing.T, s *namespace) string {
	t.Helper()
	var l net.Listener
	err := s.runInside(func() error {
		var err error
		l, err = net.Listen("tcp4", "0.0.0.0:0")
		return err
	})
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, c)
			}()
		}
	}()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	return port
}

// tryConnect returns how a connection attempt failed, or "" if it was answered.
func tryConnect(t *testing.T, from *namespace, address string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	c, err := from.dial(ctx, "tcp4", address)
	if err != nil {
		return err.Error()
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(300 * time.Millisecond))
	if _, err := c.Write([]byte("x")); err != nil {
		return err.Error()
	}
	if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
		return err.Error()
	}
	return ""
}

// A process that is started in a namespace has the pid that the fleet recorded, and is found there.
func TestProcessesLiveInTheirNamespace(t *testing.T) {
	_, at := newWiredNetwork(t, false, "a", "b")
	p, err := startProcess(program{
		space: at["a"], log: filepath.Join(t.TempDir(), "log"), path: "sleep", args: []string{"60"},
		before: []string{"nice", "-n", "5"},
	})
	must(t, err)
	defer p.kill()
	if got := at["a"].listPIDs(); len(got) != 1 || got[0] != p.cmd.Process.Pid {
		t.Errorf("processes in a: %v, want [%d]", got, p.cmd.Process.Pid)
	}
	if got := at["b"].listPIDs(); len(got) != 0 {
		t.Errorf("processes in b: %v", got)
	}
	at["a"].kill()
	p.wait()
}

// A new fleet removes the leftovers of a killed fleet, and leaves a running fleet alone.
func TestLeftoversOfDeadFleets(t *testing.T) {
	n, _ := newWiredNetwork(t, false, "a")
	dead := exec.Command("true")
	must(t, dead.Run())
	left := fmt.Sprintf("%s%d-host", namespacePrefix, dead.Process.Pid)
	must(t, runIP("netns add "+left))
	t.Cleanup(func() { _ = runIP("netns del " + left) }) // normally fails, because the namespace is gone
	orphan := exec.Command("ip", "netns", "exec", left, "sleep", "60")
	must(t, orphan.Start())
	ended := make(chan struct{})
	go func() {
		_ = orphan.Wait() // it is killed
		close(ended)
	}()
	time.Sleep(100 * time.Millisecond) // until it is inside
	must(t, removeLeftovers())
	select {
	case <-ended:
	case <-time.After(5 * time.Second):
		_ = orphan.Process.Kill()
		t.Error("a process of a dead fleet is still running")
	}
	if _, err := os.Stat("/run/netns/" + left); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("namespace of a dead fleet is still there: %v", err)
	}
	for _, s := range n.wired {
		if _, err := os.Stat("/run/netns/" + s.name); err != nil {
			t.Errorf("namespace of a running fleet: %v", err)
		}
	}
}

// TestPretendAgent is the fake agent that TestSupervisor runs. It reports ready, sends a few keepalives, then
// hangs.
func TestPretendAgent(t *testing.T) {
	socket := os.Getenv("NOTIFY_SOCKET")
	if os.Getenv("PRETEND_AGENT") == "" {
		return
	}
	c, err := net.Dial("unixgram", socket)
	must(t, err)
	for _, text := range []string{"READY=1", "STATUS=x\nWATCHDOG=1", "WATCHDOG=1", "WATCHDOG=1"} {
		if _, err := c.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
	time.Sleep(time.Minute)
}

// agentScript runs the fake agent, and records the command that runs after its exit.
const agentScript = `#!/bin/sh
case $1 in
run) PRETEND_AGENT=1 exec %s -test.run '^TestPretendAgent$' ;;
*) echo at-end "$@" >> "$AT_END_FILE" ;;
esac
`

func TestSupervisor(t *testing.T) {
	requireRoot(t)
	f := &Fleet{opts: Options{Engine: "postgres", Namespaces: true, Log: io.Discard}, dir: t.TempDir()}
	f.bin = f.dir
	agent := fmt.Sprintf(agentScript, os.Args[0])
	must(t, os.WriteFile(filepath.Join(f.dir, "witness-agent"), []byte(agent), 0o755))
	must(t, f.createNetwork())
	defer f.Close()
	h := &Host{Name: "h", dir: f.dir, config: "the-config", fleet: f}
	must(t, h.assignAddresses())
	reply := filepath.Join(f.dir, "at-end")
	t.Setenv("AT_END_FILE", reply)
	h.Supervision = Supervision{Watchdog: 300 * time.Millisecond, AtEnd: AtEnd()}
	began := time.Now()
	must(t, h.Start())
	until := func(what string, ok func(started, hung int) bool) {
		t.Helper()
		must(t, testenv.PollEvery(t.Context(), 5*time.Millisecond, time.Minute, func() error {
			started, hung := h.Starts()
			return testenv.Want(ok(started, hung), "not %s; started %d times, hung %d times", what, started, hung)
		}))
	}
	until("killed by the watchdog and started again", func(started, hung int) bool { return hung == 1 && started == 2 })
	if took := time.Since(began); took < 300*time.Millisecond {
		t.Errorf("killed after %v despite keepalives", took)
	}
	if got, err := os.ReadFile(reply); err != nil || string(got) != "at-end fence at-end --config the-config\n" {
		t.Errorf("command after the end: %q, %v", got, err)
	}
	h.KeepDown()
	h.KillAgent()
	time.Sleep(2 * restartDelay)
	if started, _ := h.Starts(); started != 2 {
		t.Errorf("started %d times although it was to be kept down", started)
	}
	h.LetStart()
	until("started again", func(started, _ int) bool { return started == 3 })
	h.RestartAgent()
	until("started again at once", func(started, _ int) bool { return started == 4 })
	must(t, f.TakeCrashes(nil))
	must(t, syscall.Kill(h.agentProcess().cmd.Process.Pid, syscall.SIGKILL))
	until("started again after a crash", func(started, _ int) bool { return started == 5 })
	if f.TakeCrashes(nil) == nil {
		t.Error("the supervisor has hidden an unexpected exit")
	}
	h.Freeze()
	for _, pid := range h.space.listPIDs() {
		until(fmt.Sprintf("process %d stopped", pid), func(int, int) bool { return testenv.IsFrozen(t, pid) })
	}
	h.Kill()
	if got := h.space.listPIDs(); len(got) != 0 {
		t.Errorf("still running after a power cut: %v", got)
	}
	if err := syscall.Kill(h.agentProcess().cmd.Process.Pid, 0); !errors.Is(err, syscall.ESRCH) {
		t.Errorf("the agent after a power cut: %v", err)
	}
}
