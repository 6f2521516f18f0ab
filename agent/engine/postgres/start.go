//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
	"github.com/witnessd/witnessd/internal/clock"
)

// launch starts the server as a copy, with commits held for nobody, and returns when its process runs. There
// is no other way to start it: whatever shall become a primary is promoted afterwards.
func (e *Engine) launch(ctx context.Context, s runSettings) (*run, error) {
	if err := e.clearFormerServer(ctx); err != nil {
		return nil, err
	}
	if _, err := e.choosePrograms(); err != nil {
		return nil, fmt.Errorf("start the server: %w", err)
	}
	if err := e.assureGate(); err != nil {
		return nil, err
	}
	if err := e.checkRest(ctx); err != nil {
		// A copy does no harm; what depends on the gate asks again and refuses.
		e.log.WarnContext(ctx, "restart gate is open", slog.Any("error", err))
	}
	if err := e.spacesThere(); err != nil {
		return nil, fmt.Errorf("start the server: %w", err)
	}
	if err := e.ownRecovery(ctx); err != nil {
		return nil, err
	}
	if err := e.dropTaken(ctx); err != nil {
		return nil, err
	}
	raised, err := e.raisedSettings(ctx)
	for _, s := range raised {
		e.log.WarnContext(ctx, "setting raised to the value that WAL replay requires",
			slog.String("setting", s.name), slog.String("raised_to", s.value))
	}
	if err != nil {
		return nil, err
	}
	s.commits = heldForNobody
	if err := e.writeRunFile(s); err != nil {
		return nil, err
	}
	if err := e.settleLast(ctx); err != nil {
		return nil, err
	}
	output, err := e.user.OpenLog(e.cfg.LogFile)
	if err != nil {
		return nil, err
	}
	defer output.Close()

	e.adopting.Lock()
	defer e.adopting.Unlock()
	if ctx.Err() != nil {
		return nil, fmt.Errorf("start the server: %w", context.Cause(ctx))
	}
	began, err := output.Stat()
	if err != nil {
		return nil, fmt.Errorf("start the server: %w", err)
	}
	cmd := e.serverCommand(output, raised)
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the server: %w", err)
	}
	r, err := newRun(cmd.Process.Pid, true, cmd.Process)
	if err != nil {
		return nil, errors.Join(err, cmd.Process.Kill())
	}
	// The agent's unit is ahead of others on the processor; its database is not. Best effort: what the server
	// starts inherits it.
	_ = unix.Setpriority(unix.PRIO_PROCESS, cmd.Process.Pid, 0)
	r.logFrom = began.Size()
	e.register(r)
	e.rememberPlace()
	return r, nil
}

// clearFormerServer removes the processes and lock files that would keep a new server from starting.
func (e *Engine) clearFormerServer(ctx context.Context) error {
	if err := e.checkNoUpgrade(); err != nil {
		return fmt.Errorf("start the server: %w", err)
	}
	if err := e.sweep(ctx); err != nil {
		return err
	}
	if err := e.awaitReaped(ctx); err != nil {
		return err
	}
	return e.dropStaleLocks(ctx)
}

// awaitReaped waits until the last postmaster is no process any more. One that somebody else started is reaped by
// its own parent; until then PostgreSQL takes it for a running server.
func (e *Engine) awaitReaped(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, 5*time.Second, errors.New("its parent has not reaped it"))
	defer cancel()
	for {
		file, err := readPidFile(e.cfg.DataDir)
		if err != nil {
			return nil // None, or one that names no server: PostgreSQL says what it thinks of it.
		}
		if p, err := process.Read(file.PID); err != nil || !e.owns(file.PID) || !p.Dead() && !process.Leaving(file.PID) {
			return nil // Gone, or another process, of which PostgreSQL thinks for itself.
		}
		if err := pause(ctx); err != nil {
			return fmt.Errorf("wait for the end of process %d of the last server: %w", file.PID, err)
		}
	}
}

// owns says whether a process is of the instance's user. A thread of the kernel looks like a process that is leaving.
func (e *Engine) owns(pid int) bool {
	info, err := os.Stat("/proc/" + strconv.Itoa(pid))
	return err == nil && owner.Of(info, owner.User{UID: -1}).UID == e.user.UID
}

// serverCommand is the postmaster's. It gets a session of its own and no pipe to the agent, so that it
// survives the agent, and a signal to the agent's group does not reach it.
func (e *Engine) serverCommand(output *os.File, more []setting) *exec.Cmd {
	//nolint:noctx // The server outlives every context of the agent.
	cmd := exec.Command(filepath.Join(e.programs(), "postgres"), e.serverArgs(more)...)
	cmd.Dir = "/"
	// The agent's unit protects the agent from the out-of-memory killer; one backend must not be protected like it.
	cmd.Env = append(e.environment(), "PG_OOM_ADJUST_FILE=/proc/self/oom_score_adj", "PG_OOM_ADJUST_VALUE=0")
	cmd.Stdout, cmd.Stderr = output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: e.user.Credential, Setsid: true}
	return cmd
}

func (e *Engine) serverArgs(more []setting) []string {
	args := []string{"-D", e.cfg.DataDir}
	config := append([]setting{{"config_file", e.path(runFile)}}, more...)
	if e.major() == "15" {
		config = append(config, setting{triggerFile, ""})
	}
	for _, s := range slices.Concat(config, e.listenSettings(), fixedSettings(), recoverySettings()) {
		args = append(args, "-c", s.name+"="+s.value)
	}
	return args
}

// lastLog is the end of the server's log, for the error of a start that failed.
func (e *Engine) lastLog() string {
	f, err := os.Open(e.cfg.LogFile)
	if err != nil {
		return "no log: " + err.Error()
	}
	defer f.Close()
	tail := make([]byte, 1500)
	info, err := f.Stat()
	if err != nil {
		return "no log: " + err.Error()
	}
	n, _ := f.ReadAt(tail, max(0, info.Size()-int64(len(tail))))
	lines := strings.Split(strings.TrimSpace(string(tail[:n])), "\n")
	return strings.Join(lines[max(0, len(lines)-6):], "; ")
}

// awaitReady waits until the server accepts connections: for a copy, until it is consistent.
func (e *Engine) awaitReady(ctx context.Context, r *run) error {
	ticker := time.NewTicker(pollEvery)
	defer ticker.Stop()
	for {
		if e.acceptsConnections(r) {
			return e.assureGate() // The server has written its command line meanwhile.
		}
		select {
		case <-r.Gone:
			return fmt.Errorf("start the server: it ended at once: %w", e.whyEnded(ctx, r, lateLog))
		case <-ctx.Done():
			return fmt.Errorf("wait for the server to accept connections: %w", context.Cause(ctx))
		case <-ticker.C:
		}
	}
}

func (e *Engine) acceptsConnections(r *run) bool {
	file, err := readPidFile(e.cfg.DataDir)
	return err == nil && file.PID == r.PID && file.state == "ready"
}

// running returns the current server that the agent governs, started as a copy if none runs. A server that
// somebody else started is replaced, because its commits cannot be held and released; only Promote asks first
// whether it can be adopted (toPromote).
func (e *Engine) running(ctx context.Context) (*run, error) {
	r, err := e.server()
	if err != nil {
		return nil, err
	}
	if r != nil && !r.governed() {
		if err := e.restartable(ctx, r); err != nil {
			return nil, fmt.Errorf("the running server was not started by the agent and could not be started by it; "+
				"it is left as it is: %w", err)
		}
		e.log.WarnContext(ctx, "server was not started by the agent; it is restarted as a copy", slog.String("run", r.ID))
		if err := e.stopServer(ctx, r); err != nil {
			return nil, err
		}
		r = nil
	}
	if r == nil {
		if err := e.usable(); err != nil {
			return nil, err
		}
		if r, err = e.launch(ctx, runSettings{}); err != nil {
			return nil, err
		}
	}
	if err = e.awaitReady(ctx, r); err != nil && e.settles(ctx) {
		if r, err = e.launch(ctx, runSettings{}); err == nil {
			err = e.awaitReady(ctx, r)
		}
	}
	if err != nil {
		if errors.Is(context.Cause(ctx), engine.ErrFenced) && r != nil {
			e.killFenced(ctx, r)
		}
		return nil, err
	}
	return r, nil
}

// killFenced ends a server that was started while Fence looked for servers.
func (e *Engine) killFenced(ctx context.Context, r *run) {
	r.Asked.Store(true)
	if err := e.kill(context.WithoutCancel(ctx), 0); err != nil {
		e.log.ErrorContext(ctx, "server that started during a fence not killed", slog.Any("error", err))
	}
}

// pause waits for one poll's time.
func pause(ctx context.Context) error { return clock.Sleep(ctx, pollEvery) }
