package hook

import (
	"bytes"
	"context"
	"errors"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Timeouts for terminating a command.
const (
	// grace is the delay between SIGTERM and SIGKILL.
	grace = 2 * time.Second
	// closeGrace replaces grace while the agent shuts down, because its unit is waiting.
	closeGrace = time.Second
	// retryGrace replaces grace for a superseded retry, because the hooks of the next event are waiting.
	retryGrace = 100 * time.Millisecond
	// pipeWait is how long output is still read from a command's leftover child processes.
	pipeWait = 500 * time.Millisecond
)

// keptOutput is the number of trailing output bytes that are kept.
const keptOutput = 500

// defaultPath is the PATH of commands if the agent has none.
const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// buildEnv returns a command's complete environment, which is a stable interface for hook authors.
func buildEnv(e Event, sequence uint64, inherited func(string) (string, bool)) []string {
	env := []string{
		"WITNESS_EVENT=" + string(e.Name),
		"WITNESS_PAIR=" + e.Pair,
		"WITNESS_PAIR_ID=" + e.PairID,
		"WITNESS_HOST=" + e.Host,
		"WITNESS_PARTNER=" + e.Partner,
		"WITNESS_INSTANCE=" + e.Instance,
		"WITNESS_ENGINE=" + e.Engine,
		"WITNESS_EPOCH=" + strconv.FormatUint(e.Epoch, 10),
		"WITNESS_ROLE=" + e.Role,
		"WITNESS_OLD_ROLE=" + e.OldRole,
		"WITNESS_REASON=" + e.Reason,
		"WITNESS_SEQUENCE=" + strconv.FormatUint(sequence, 10),
	}
	path := defaultPath
	if inherited != nil {
		if p, ok := inherited("PATH"); ok {
			path = p
		}
		for _, name := range []string{"LANG", "TZ"} {
			if v, ok := inherited(name); ok {
				env = append(env, name+"="+v)
			}
		}
	}
	env = append(env, "PATH="+path)
	for i, v := range env {
		// A NUL byte, which a database's message may contain, would prevent the command from starting.
		env[i] = strings.ReplaceAll(v, "\x00", " ")
	}
	return env
}

// run runs one command to completion.
func (r *Runner) run(ctx context.Context, h Hook, env []string) Result {
	var output tail
	cmd := newCommand(h.Command)
	cmd.Env = env
	cmd.Dir = "/"
	// One pipe keeps the output in order.
	cmd.Stdout = &output
	cmd.Stderr = &output
	cmd.WaitDelay = pipeWait
	if err := cmd.Start(); err != nil {
		return Result{Detail: "not started: " + err.Error()}
	}
	cut, err := r.waitOrKill(ctx, cmd, h.effectiveTimeout())
	left := errors.Is(err, exec.ErrWaitDelay)
	if left {
		err = nil // it succeeded, but a child process keeps its output open
	}
	words := []string{cut}
	if cut == "" && err != nil {
		words = append(words, err.Error())
	}
	if left {
		words = append(words, "a background process keeps its output open")
	}
	words = append(words, output.String())
	words = deleteEmpty(words)
	return Result{OK: cut == "" && err == nil, Detail: strings.Join(words, ": ")}
}

func deleteEmpty(list []string) []string {
	var kept []string
	for _, s := range list {
		if s != "" {
			kept = append(kept, s)
		}
	}
	return kept
}

// tail keeps the last bytes written to it. An unkillable command may still write while it is read.
type tail struct {
	mu        sync.Mutex
	kept      []byte
	truncated bool // earlier output was dropped
}

// Write implements io.Writer. It never fails, so that long output cannot kill a command.
func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.kept = append(t.kept, p[max(0, len(p)-keptOutput):]...)
	if over := len(t.kept) - keptOutput; over > 0 || len(p) > keptOutput {
		t.kept = bytes.Clone(t.kept[max(0, over):])
		t.truncated = true
	}
	return len(p), nil
}

// String returns the output as a single line.
func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := strings.Join(strings.Fields(strings.ToValidUTF8(string(t.kept), "�")), " ")
	if t.truncated {
		s = "..." + s
	}
	return s
}
