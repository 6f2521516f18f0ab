//go:build !linux

package hook

import (
	"context"
	"fmt"
	"os/exec"
	"time"
)

// newCommand prepares a command. This system has no process groups that can be killed together.
func newCommand(words []string) *exec.Cmd {
	//nolint:noctx // waitOrKill terminates it.
	return exec.Command(words[0], words[1:]...)
}

func setCloseOnExec() {}

// waitOrKill waits for a command and kills it at its timeout. cut is the reason for the kill, or empty.
func (r *Runner) waitOrKill(ctx context.Context, cmd *exec.Cmd, limit time.Duration) (cut string, err error) {
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	select {
	case err := <-ended:
		return "", err
	case <-r.after(limit):
		cut = fmt.Sprintf("timed out after %v", limit)
	case <-ctx.Done():
		cut = context.Cause(ctx).Error()
	}
	_ = cmd.Process.Kill()
	select {
	case err := <-ended:
		return cut, err
	case <-r.after(grace):
		return cut + ", and did not exit when killed", nil
	}
}
