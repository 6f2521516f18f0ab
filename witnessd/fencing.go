package witnessd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// maxFenceOutput limits the bytes of a fencing command's output that go into the history.
const maxFenceOutput = 200

// fenceWaitDelay is how long the output of a fencing command is awaited after it has exited or was killed.
const fenceWaitDelay = time.Second

// newRunner returns a function that runs the fencing command, or nil if none is configured. The command gets the
// host's name as its last argument. Exit status 0 asserts that the host's clients are cut off (rule R14).
func (f Fencing) newRunner(log *slog.Logger) func(context.Context, pair.HostID, pair.Procedure) error {
	if len(f.Command) == 0 {
		return nil
	}
	return func(ctx context.Context, host pair.HostID, p pair.Procedure) error {
		ctx, cancel := context.WithTimeout(ctx, f.Timeout)
		defer cancel()
		args := append(append([]string{}, f.Command[1:]...), string(host))
		cmd := exec.CommandContext(ctx, f.Command[0], args...)
		cmd.Env = append(os.Environ(), "WITNESS_HOST="+string(host), "WITNESS_PROCEDURE="+p.ID,
			fmt.Sprintf("WITNESS_EPOCH=%d", p.Epoch))
		cmd.WaitDelay = fenceWaitDelay // child processes may keep the output pipe open
		out, err := runAbandonable(ctx, cmd)
		output := strings.Join(strings.Fields(string(out[:min(len(out), maxFenceOutput)])), " ")
		output = strings.ToValidUTF8(output, "?") // it may enter the Raft log
		log.InfoContext(ctx, "fencing command output", "host", string(host), "procedure", p.ID, "output", output)
		switch {
		case err == nil:
			return nil
		case errors.Is(ctx.Err(), context.DeadlineExceeded):
			return fmt.Errorf("the fencing command timed out after %v: %s", f.Timeout, output)
		default:
			return fmt.Errorf("the fencing command failed (%w): %s", err, output)
		}
	}
}

// runAbandonable is cmd.CombinedOutput, but returns soon after ctx ends even if the command can neither start nor be
// killed, as on a hung file system. The node's next term as the leader waits for this call.
func runAbandonable(ctx context.Context, cmd *exec.Cmd) ([]byte, error) {
	var out []byte
	done := make(chan error, 1)
	go func() {
		// Hang here rather than in exec, where the thread would keep the garbage collector, and so the node, waiting.
		if program, err := os.Open(cmd.Path); err == nil {
			_ = program.Close()
		}
		var err error
		out, err = cmd.CombinedOutput()
		done <- err
	}()
	select {
	case err := <-done:
		return out, err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return out, err
	case <-time.After(fenceWaitDelay + fenceWaitDelay/2):
		return nil, errors.New("it hangs")
	}
}
