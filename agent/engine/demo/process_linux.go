package demo

import (
	"fmt"
	"net"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/process"
)

// Package process exists only on Linux; other systems have their own versions of these types.
type (
	serverRun = process.Run
	watcher   = process.Watcher
)

func newWatcher() (*watcher, error) { return process.NewWatcher() }

// listenerPID returns the PID that listens on a socket, or 0. The kernel supplies it, so the process may be hung.
func listenerPID(socket string) int {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return 0
	}
	defer conn.Close()
	raw, err := conn.(*net.UnixConn).SyscallConn()
	if err != nil {
		return 0
	}
	pid := 0
	_ = raw.Control(func(fd uintptr) {
		if who, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			pid = int(who.Pid)
		}
	})
	return pid
}

// openProcess opens a handle for a running demodb.
func openProcess(pid int) (*serverRun, error) {
	boot, err := process.BootID()
	if err != nil {
		return nil, err
	}
	p, err := process.NewRun(pid, nil)
	if err != nil {
		return nil, err
	}
	// Keep the format of release 0.2.0, so that an agent upgrade does not look like a restart of demodb.
	p.ID = fmt.Sprintf("%.8s-%d-%d", boot, pid, p.Started)
	return p, nil
}

// detachProcess makes a command outlive the agent: a signal to the agent's terminal does not reach it.
func detachProcess(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} }
