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
)

// Process is one process as /proc shows it. The pid alone may name another one a moment later; with the
// instant of its start it is the same process for as long as the machine runs.
type Process struct {
	PID, Parent int
	State       byte
	Started     uint64 // clock ticks since the machine started
}

// Dead is true for one that runs no more, though its parent has not taken notice.
func (p Process) Dead() bool { return p.State == 'Z' || p.State == 'X' }

// Leaving is true for a process that has let go of its memory, and so of its command line, and is not yet dead.
func Leaving(pid int) bool {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	return err == nil && len(line) == 0
}

// Suspended is true for a process that was suspended by a signal or a debugger.
func (p Process) Suspended() bool { return p.State == 'T' || p.State == 't' }

// Read looks at a process.
func Read(pid int) (Process, error) {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return Process{}, err
	}
	// The name, in brackets, may itself hold blanks and brackets.
	_, rest, ok := bytes.Cut(text[max(bytes.LastIndexByte(text, ')'), 0):], []byte(") "))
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

// Signal signals exactly this process, or nobody if it is gone.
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
		return nil // It is gone, and its number may be another's.
	}
	err = unix.PidfdSendSignal(fd, signal, nil, 0)
	if err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("signal process %d: %w", p.PID, err)
	}
	return nil
}

// AwaitEnd waits until the processes have ended, but not longer than limit. The kernel tells, so that waiting
// takes nothing from those who have to end.
func AwaitEnd(all []Process, limit time.Duration) error {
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
	began := now()
	for ended := 0; ended < len(waiting); {
		left := limit - since(began)
		if left < time.Millisecond {
			return nil
		}
		n, err := unix.Poll(waiting[ended:], int(left.Milliseconds()))
		if err != nil && !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("wait for the end of processes: %w", err)
		}
		if n <= 0 {
			continue
		}
		// Those that have ended go to the front, and are not asked about again.
		for i := ended; i < len(waiting); i++ {
			if waiting[i].Revents != 0 {
				waiting[i], waiting[ended] = waiting[ended], waiting[i]
				ended++
			}
		}
	}
	return nil
}

// Urgently runs work before all ordinary processes, if the agent may ask for that: a host without time to
// spare, where a hundred backends wait for a processor, is one that has to be fenced.
func Urgently(work func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // For good: the thread ends with this goroutine, and its rank with it.
		_ = unix.SchedSetAttr(0, &unix.SchedAttr{
			Size: unix.SizeofSchedAttr, Policy: unix.SCHED_RR, Priority: 1,
			Flags: unix.SCHED_FLAG_RESET_ON_FORK,
		}, 0)
		done <- work()
	}()
	return <-done
}
