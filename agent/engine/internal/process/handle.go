//go:build linux

package process

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Handle is hold of one process, whose end the kernel tells through it.
type Handle struct {
	Process
	ID    string // no other process has it, also after the machine's next start
	pidfd *os.File
}

// Take takes hold of a living process.
func Take(pid int) (*Handle, error) {
	fd, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ENOSYS) {
		return nil, fmt.Errorf("watch process %d: this kernel cannot tell of its end; Linux 5.3 or later is needed", pid)
	}
	if err != nil {
		return nil, fmt.Errorf("watch process %d: %w", pid, err)
	}
	p, err := Read(pid)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("watch process %d: %w", pid, err), unix.Close(fd))
	}
	boot, err := Boot()
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return &Handle{
		Process: p, ID: fmt.Sprintf("%.8s-%d-%d", boot, p.Started, pid), pidfd: os.NewFile(uintptr(fd), "pidfd"),
	}, nil
}

// Boot names this start of the machine.
func Boot() (string, error) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", fmt.Errorf("tell this boot from others: %w", err)
	}
	return string(boot), nil
}

// Signal reaches this process or nobody.
func (h *Handle) Signal(signal unix.Signal) error {
	raw, err := h.pidfd.SyscallConn()
	if err == nil {
		var sent error
		err = raw.Control(func(fd uintptr) { sent = unix.PidfdSendSignal(int(fd), signal, nil, 0) })
		err = errors.Join(err, sent)
	}
	if err == nil || errors.Is(err, unix.ESRCH) {
		return nil
	}
	return fmt.Errorf("signal process %d: %w", h.PID, err)
}

// Await returns true when the process has ended, and false when quit, an eventfd, was written to. The thread that calls
// it sleeps in the kernel, which wakes it by its rank: Go's own waiting would need a processor first to find out.
func (h *Handle) Await(quit int) bool {
	poll := []unix.PollFd{{Fd: int32(h.pidfd.Fd()), Events: unix.POLLIN}, {Fd: int32(quit), Events: unix.POLLIN}}
	for {
		if _, err := unix.Poll(poll, -1); !errors.Is(err, unix.EINTR) {
			return err == nil && poll[0].Revents != 0
		}
	}
}

// Release lets go of the process, which goes on.
func (h *Handle) Release() error { return h.pidfd.Close() }
