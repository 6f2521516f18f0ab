//go:build linux

package process

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Process is a process as /proc shows it. PIDs are reused, but PID and start time are unique within one boot.
type Process struct {
	PID, Parent int
	State       byte
	Started     uint64 // clock ticks since the machine started
}

// Dead reports whether the process has exited but has not been reaped.
func (p Process) Dead() bool { return p.State == 'Z' || p.State == 'X' }

// IsExiting reports whether a process is exiting: it has released its memory, and thus its command line.
func IsExiting(pid int) bool {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	return err == nil && len(line) == 0
}

// Suspended is true for a process that was suspended by a signal or a debugger.
func (p Process) Suspended() bool { return p.State == 'T' || p.State == 't' }

// Uninterruptible is true for a process that not even SIGKILL wakes, usually because it waits for a disk.
func (p Process) Uninterruptible() bool { return p.State == 'D' }

// Read parses /proc/PID/stat. The fence calls it for each of a server's processes, and procfs takes about half as
// long again, because it scans all fields.
func Read(pid int) (Process, error) {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return Process{}, err
	}
	// The parenthesized name may itself contain spaces and parentheses.
	_, rest, ok := bytes.CutLast(text, []byte(") "))
	fields := strings.Fields(string(rest))
	if !ok || len(fields) < 20 {
		return Process{}, fmt.Errorf("process %d: cannot read its status %q", pid, text)
	}
	parent, errParent := strconv.Atoi(fields[1])
	started, errStarted := strconv.ParseUint(fields[19], 10, 64)
	if err := errors.Join(errParent, errStarted); err != nil {
		return Process{}, fmt.Errorf("process %d: cannot read its status: %w", pid, err)
	}
	return Process{PID: pid, Parent: parent, State: fields[0][0], Started: started}, nil
}

// Signal signals this process, never another with the same PID. It returns nil if the process has exited.
func (p Process) Signal(signal unix.Signal) error {
	fd, err := unix.PidfdOpen(p.PID, 0)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("open process %d: %w", p.PID, err)
	}
	defer unix.Close(fd) //nolint:errcheck // Only read from.
	again, err := Read(p.PID)
	if err != nil || again.Started != p.Started {
		return nil // It has exited, and the PID may have been reused.
	}
	err = unix.PidfdSendSignal(fd, signal, nil, 0)
	if err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("signal process %d: %w", p.PID, err)
	}
	return nil
}

// AwaitExit waits until the processes have exited, for at most limit. It blocks in the kernel and so leaves the
// CPU to the exiting processes.
func AwaitExit(all []Process, limit time.Duration) error {
	var waiting []unix.PollFd
	defer func() {
		for _, w := range waiting {
			_ = unix.Close(int(w.Fd))
		}
	}()
	for _, p := range all {
		fd, err := unix.PidfdOpen(p.PID, 0)
		if errors.Is(err, unix.ESRCH) {
			continue
		}
		if err != nil {
			return fmt.Errorf("open process %d: %w", p.PID, err)
		}
		waiting = append(waiting, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN})
	}
	began := clock.Now()
	for ended := 0; ended < len(waiting); {
		left := limit - clock.Since(began)
		if left < time.Millisecond {
			return nil
		}
		n, err := unix.Poll(waiting[ended:], int(left.Milliseconds()))
		if err != nil && !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("wait for processes to exit: %w", err)
		}
		if n <= 0 {
			continue
		}
		// Move exited processes to the front, where they are no longer polled.
		for i := ended; i < len(waiting); i++ {
			if waiting[i].Revents != 0 {
				waiting[i], waiting[ended] = waiting[ended], waiting[i]
				ended++
			}
		}
	}
	return nil
}

// WithRealtimePriority runs work at real-time priority if the agent is permitted to. A fence must also work on an
// overloaded host where a hundred backends wait for a CPU.
func WithRealtimePriority(work func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // Never unlocked, so that the thread and its priority end with this goroutine.
		_ = unix.SchedSetAttr(0, &unix.SchedAttr{
			Size: unix.SizeofSchedAttr, Policy: unix.SCHED_RR, Priority: 1,
			Flags: unix.SCHED_FLAG_RESET_ON_FORK,
		}, 0)
		done <- work()
	}()
	return <-done
}
