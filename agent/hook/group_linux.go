package hook

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/sys/proc"
)

// newCommand prepares a command in its own process group, so that its children can be killed with it and signals
// to the agent's group do not reach it. Its standard input is /dev/null, and it inherits none of the agent's
// files.
func newCommand(words []string) *exec.Cmd {
	//nolint:noctx // waitOrKill terminates it; a context would not kill its children.
	cmd := exec.Command(words[0], words[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	touchProgram(cmd.Path)
	return cmd
}

// touchProgram reads the start of a program, so that a hung disk blocks this goroutine instead of the exec. Go's
// runtime cannot preempt a thread that waits for its child's exec, so the next garbage collection would stop the whole
// agent. Start reports any error.
func touchProgram(path string) {
	if file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0); err == nil {
		defer file.Close()
		_, _ = file.Read(make([]byte, 1))
	}
}

// setCloseOnExec marks all descriptors above standard error close-on-exec. Go already does so for the files that
// it opens; this covers those that the agent inherited. It has no effect on old kernels.
func setCloseOnExec() { _ = unix.CloseRange(3, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC) }

// waitOrKill waits for a command and kills it at its timeout. cut is the reason for the kill, or empty.
func (r *Runner) waitOrKill(ctx context.Context, cmd *exec.Cmd, limit time.Duration) (cut string, err error) {
	pid := cmd.Process.Pid
	proc.DropPriority(pid)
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
		cut = context.Cause(ctx).Error()
		wait = closeGrace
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
	for {
		err := unix.Waitid(unix.P_PID, pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			return
		}
	}
}
