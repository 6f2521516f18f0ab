package demo

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
)

const (
	exitQueue   = 4 // unread exits
	stateZombie = 5 // SZOMB in sys/proc.h
)

// serverRun is process.Run for macOS, which has no pidfd. The start time in ID tells a reused PID apart.
type serverRun struct {
	PID                    int
	ID, ExitStatus, Ending string
	Gone                   chan struct{}
	Asked                  atomic.Bool
	child                  atomic.Pointer[os.Process] // nil for an adopted process
}

func openProcess(pid int) (*serverRun, error) {
	id, _, err := readProcess(pid)
	if err != nil {
		return nil, fmt.Errorf("watch process %d: %w", pid, err)
	}
	return &serverRun{PID: pid, ID: id, Gone: make(chan struct{})}, nil
}

// readProcess returns ESRCH if there is no such process.
func readProcess(pid int) (id string, zombie bool, err error) {
	found, err := unix.SysctlKinfoProcSlice("kern.proc.pid", pid)
	if err != nil {
		return "", false, err
	}
	if len(found) == 0 {
		return "", false, syscall.ESRCH
	}
	p := found[0].Proc
	return fmt.Sprintf("%d-%d", pid, p.P_starttime.Nano()), p.P_stat == stateZombie, nil
}

// hasExited is false if the state is unknown.
func (r *serverRun) hasExited() bool {
	id, zombie, err := readProcess(r.PID)
	return errors.Is(err, syscall.ESRCH) || (err == nil && (zombie || id != r.ID))
}

func (r *serverRun) Send(signal syscall.Signal) error {
	if r.hasExited() {
		return nil
	}
	if err := syscall.Kill(r.PID, signal); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("signal process %d: %w", r.PID, err)
	}
	return nil
}

func (r *serverRun) SetChild(child *os.Process) { r.child.Store(child) }
func (*serverRun) Release() error               { return nil }

// watcher is process.Watcher for macOS. It polls.
type watcher struct {
	Exits   chan engine.Exit
	closed  atomic.Bool
	polling sync.WaitGroup
	mu      sync.Mutex // makes delivering an exit and closing Gone atomic
}

func newWatcher() (*watcher, error) { return &watcher{Exits: make(chan engine.Exit, exitQueue)}, nil }

func (w *watcher) Watch(r *serverRun, inspect func(how string) (ending string, stopped bool), after func()) {
	w.polling.Go(func() {
		for !r.hasExited() {
			time.Sleep(pollInterval)
			if w.closed.Load() {
				return
			}
		}
		if child := r.child.Load(); child != nil {
			if state, err := child.Wait(); err == nil {
				r.ExitStatus = state.String()
			}
		}
		var stopped bool
		r.Ending, stopped = inspect("the server's process ended")
		w.mu.Lock()
		if !r.Asked.Load() {
			engine.Deliver(w.Exits, engine.Exit{Run: r.ID, Reason: r.Ending, Stopped: stopped})
		}
		close(r.Gone)
		w.mu.Unlock()
		after()
	})
}

func (w *watcher) Ended(r *serverRun) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	select {
	case <-r.Gone:
		return true
	default:
		return false
	}
}

func (w *watcher) Close() error {
	w.closed.Store(true)
	w.polling.Wait()
	return nil
}

// listenerPID returns the PID that listens on a socket, or 0. The kernel supplies it, so the process may be hung.
func listenerPID(socket string) (pid int) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return 0
	}
	defer conn.Close()
	if raw, err := conn.(*net.UnixConn).SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { pid, _ = unix.GetsockoptInt(int(fd), unix.SOL_LOCAL, unix.LOCAL_PEERPID) })
	}
	return pid
}

// detachProcess makes a command outlive the agent: a signal to the agent's terminal does not reach it.
func detachProcess(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} }
