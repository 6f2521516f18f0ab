//go:build linux

package process

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Handle is a pidfd for one process.
type Handle struct {
	Process
	ID    string // unique, even across reboots
	pidfd *os.File
}

// Open opens a handle for a running process.
func Open(pid int) (*Handle, error) {
	fd, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ENOSYS) {
		return nil, fmt.Errorf("watch process %d: the kernel lacks pidfd_open; Linux 5.3 or later is needed", pid)
	}
	if err != nil {
		return nil, fmt.Errorf("watch process %d: %w", pid, err)
	}
	p, err := Read(pid)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("watch process %d: %w", pid, err), unix.Close(fd))
	}
	boot, err := BootID()
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return &Handle{
		Process: p, ID: fmt.Sprintf("%.8s-%d-%d", boot, p.Started, pid), pidfd: os.NewFile(uintptr(fd), "pidfd"),
	}, nil
}

// BootID returns the kernel's boot ID.
func BootID() (string, error) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", fmt.Errorf("read the boot ID: %w", err)
	}
	return string(boot), nil
}

// Signal signals this process, never another with the same PID. It returns nil if the process has exited.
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

// Await returns true when the process exits, and false when the eventfd quit is written to. It blocks in the
// kernel, which wakes the thread according to its priority; Go's poller would first need a free CPU.
func (h *Handle) Await(quit int) bool {
	poll := []unix.PollFd{{Fd: int32(h.pidfd.Fd()), Events: unix.POLLIN}, {Fd: int32(quit), Events: unix.POLLIN}}
	for {
		if _, err := unix.Poll(poll, -1); !errors.Is(err, unix.EINTR) {
			return err == nil && poll[0].Revents != 0
		}
	}
}

// Release closes the handle and leaves the process running.
func (h *Handle) Release() error { return h.pidfd.Close() }
