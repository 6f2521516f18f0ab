package hook

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"
	"unsafe"
)

// newCommand prepares a command in its own process group, so that its children can be killed with it and signals
// to the agent's group do not reach it. Its standard input is /dev/null, and it inherits none of the agent's
// files.
func newCommand(words []string) *exec.Cmd {
	//nolint:noctx // waitOrKill terminates it; a context would not kill its children.
	cmd := exec.Command(words[0], words[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return cmd
}

// setCloseOnExec marks all descriptors above standard error close-on-exec. Go already does so for the files that
// it opens; this covers those that the agent inherited. It has no effect on old kernels.
func setCloseOnExec() {
	const (
		closeRange = 436 // the system call number, the same on all architectures
		markThem   = 0x4 // CLOSE_RANGE_CLOEXEC
	)
	_, _, _ = syscall.Syscall(closeRange, 3, 1<<32-1, markThem)
}

// waitOrKill waits for a command and kills it at its timeout. cut is the reason for the kill, or empty.
func (r *Runner) waitOrKill(ctx context.Context, cmd *exec.Cmd, limit time.Duration) (cut string, err error) {
	pid := cmd.Process.Pid
	resetPriority(pid)
	over := make(chan struct{})
	go func() {
		defer close(over)
		waitExited(pid)
	}()
	wait := grace
	select {
	case <-over:
		return "", cmd.Wait()
	case <-r.after(limit):
		cut = fmt.Sprintf("timed out after %v", limit)
	case <-ctx.Done():
		cut, wait = context.Cause(ctx).Error(), closeGrace
		if errors.Is(context.Cause(ctx), errSuperseded) {
			wait = retryGrace
		}
	}
	// The leader is not reaped yet, so its process group ID cannot be reused and the signals reach only the hook.
	_ = syscall.Kill(-pid, syscall.SIGTERM)
	select {
	case <-over:
	case <-r.after(wait):
	}
	_ = syscall.Kill(-pid, syscall.SIGKILL)
	select {
	case <-over:
		return cut, cmd.Wait()
	case <-r.after(grace):
		// It is stuck in disk or network file system I/O. The next command must not wait for it.
		go func() { _ = cmd.Wait() }()
		return cut + ", and did not exit when killed", nil
	}
}

// waitExited waits until the process has exited, without reaping it.
func waitExited(pid int) {
	const (
		byPID     = 1
		exited    = 0x4
		leaveThem = 0x1000000 // WNOWAIT
	)
	var info [128]byte
	for {
		_, _, failed := syscall.Syscall6(syscall.SYS_WAITID, byPID, uintptr(pid), uintptr(unsafe.Pointer(&info)),
			exited|leaveThem, 0, 0)
		if !errors.Is(failed, syscall.EINTR) {
			return
		}
	}
}

// resetPriority undoes the CPU priority and OOM protection inherited from the agent's unit. Best effort: children
// that were started immediately may keep the OOM protection.
func resetPriority(pid int) {
	_ = syscall.Setpriority(syscall.PRIO_PGRP, pid, 0)
	_ = os.WriteFile("/proc/"+strconv.Itoa(pid)+"/oom_score_adj", []byte("0"), 0)
}
