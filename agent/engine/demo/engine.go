package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/demo/kv"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
)

// Engine drives one demodb.
type Engine struct {
	cfg     Config
	log     *slog.Logger
	program string
	watcher *watcher
	turn    *supervisor.OpLock

	mu     sync.Mutex // never held while blocking, because Fence needs it
	proc   *serverRun // the latest process, which may have exited, or nil
	closed bool
}

var _ engine.Engine = (*Engine)(nil)

// New creates an engine and adopts a demodb that is already running.
func New(cfg Config, logger *slog.Logger) (*Engine, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	program, err := findProgram(cfg.Program)
	if err != nil {
		return nil, err
	}
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	w, err := newWatcher()
	if err != nil {
		return nil, err
	}
	e := &Engine{cfg: cfg, log: logger, program: program, watcher: w, turn: supervisor.NewOpLock()}
	p, err := e.findProcess()
	if err == nil && p != nil {
		e.log.Info("adopted a running demodb", "pid", p.PID, "dir", cfg.DataDir)
	}
	return e, err
}

// findProgram returns the absolute path of demodb.
func findProgram(configured string) (string, error) {
	if configured != "" {
		if _, err := exec.LookPath(configured); err != nil {
			return "", fmt.Errorf("find demodb: %w", err)
		}
		return configured, nil
	}
	if self, err := os.Executable(); err == nil {
		if beside, err := exec.LookPath(filepath.Join(filepath.Dir(self), "demodb")); err == nil {
			return beside, nil
		}
	}
	path, err := exec.LookPath("demodb")
	if err != nil {
		return "", fmt.Errorf("find demodb beside the agent or in PATH: %w; set program", err)
	}
	return filepath.Abs(path)
}

// Kind names the engine.
func (e *Engine) Kind() string { return "demo" }

// Address returns the address at which clients and the partner's demodb reach this one.
func (e *Engine) Address() string {
	if e.cfg.Advertise != "" {
		return e.cfg.Advertise
	}
	return e.cfg.Listen
}

func (e *Engine) socketPath() string { return filepath.Join(e.cfg.DataDir, kv.SocketFile) }

// Exits delivers unexpected exits of demodb.
func (e *Engine) Exits() <-chan engine.Exit { return e.watcher.Exits }

// Close stops watching demodb and leaves it running.
func (e *Engine) Close() error {
	e.turn.Close()
	e.mu.Lock()
	e.closed = true
	e.mu.Unlock()
	return e.watcher.Close()
}

// findProcess returns and watches the process that listens on the admin socket, or nil if there is none. The
// kernel identifies the process, so this also works when it hangs.
func (e *Engine) findProcess() (*serverRun, error) {
	for {
		pid := listenerPID(e.socketPath())
		e.mu.Lock()
		known := e.runningLocked()
		e.mu.Unlock()
		if pid == 0 || (known != nil && known.PID == pid) {
			return known, nil // a process that just started may not be listening yet
		}
		p, err := openProcess(pid)
		if errors.Is(err, syscall.ESRCH) || errors.Is(err, fs.ErrNotExist) {
			continue // it exited in the meantime
		}
		if err != nil {
			return nil, fmt.Errorf("adopt demodb %d: %w", pid, err)
		}
		// The PID may have been reused, so check that it still owns the socket.
		if listenerPID(e.socketPath()) == pid {
			return e.registerProcess(p, nil)
		}
		if err := p.Release(); err != nil {
			return nil, err
		}
	}
}

// registerProcess makes p the current process and watches it. child is nil for an adopted process. If a health check
// has already registered the process during its start, it returns that handle instead.
func (e *Engine) registerProcess(p *serverRun, child *os.Process) (*serverRun, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return nil, errors.Join(errors.New("the engine is closed"), p.Release())
	}
	if known := e.runningLocked(); known != nil && known.ID == p.ID {
		if child != nil {
			known.SetChild(child)
		}
		return known, p.Release()
	}
	if e.proc != nil && e.proc.ID == p.ID {
		p.Asked.Store(true) // It has exited already, and that was either requested or reported.
	}
	p.SetChild(child)
	e.proc = p
	e.watcher.Watch(p, func(string) (string, bool) { return cmp.Or(p.ExitStatus, "process ended"), false }, func() {
		if !p.Asked.Load() {
			e.log.Warn("demodb exited", "pid", p.PID, "reason", p.Ending, "last_output", e.lastOutput())
		}
	})
	return p, nil
}

// runningLocked returns the registered process, or nil if it has exited.
func (e *Engine) runningLocked() *serverRun {
	if e.proc == nil || e.watcher.Ended(e.proc) {
		return nil
	}
	return e.proc
}

// lastOutput returns the last line of demodb's output, for messages.
func (e *Engine) lastOutput() string {
	text, _ := os.ReadFile(filepath.Join(e.cfg.DataDir, kv.OutputFile))
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return lines[len(lines)-1]
}

// start runs demodb detached, as a mirror, and waits until it responds.
func (e *Engine) start(ctx context.Context) (*serverRun, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if err := os.MkdirAll(e.cfg.DataDir, 0o700); err != nil {
		return nil, fmt.Errorf("create data directory: %w", err)
	}
	out, err := os.OpenFile(filepath.Join(e.cfg.DataDir, kv.OutputFile), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open output of demodb: %w", err)
	}
	defer out.Close()
	cmd := exec.Command(e.program, "--dir", e.cfg.DataDir, "--listen", e.cfg.Listen)
	cmd.Stdout = out
	cmd.Stderr = out
	cmd.Dir = "/"
	// demodb must not inherit systemd's variables for the agent (NOTIFY_SOCKET, WATCHDOG_USEC).
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "TZ=" + os.Getenv("TZ")}
	detachProcess(cmd)
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start demodb: %w", err)
	}
	p, err := openProcess(cmd.Process.Pid)
	if err != nil {
		return nil, errors.Join(err, cmd.Process.Kill(), cmd.Wait())
	}
	if p, err = e.registerProcess(p, cmd.Process); err != nil {
		return nil, err
	}
	// A fence that came before the process was registered has not seen it.
	if errors.Is(context.Cause(ctx), engine.ErrFenced) {
		p.Asked.Store(true)
		return nil, errors.Join(engine.ErrFenced, p.Send(syscall.SIGKILL))
	}
	st, err := e.queryStatus(ctx, p)
	if errors.Is(err, errGone) {
		return nil, fmt.Errorf("start demodb: it exited immediately: %s", e.lastOutput())
	}
	if err != nil {
		return nil, fmt.Errorf("start demodb: %w", err)
	}
	e.log.InfoContext(ctx, "started demodb", "pid", p.PID, "dir", e.cfg.DataDir, "data", st.Data)
	return p, nil
}

// errGone means that the process exited during a request.
var errGone = errors.New("demodb exited")

// queryStatus polls a process, which may still be starting, until it responds or exits or ctx is done.
func (e *Engine) queryStatus(ctx context.Context, p *serverRun) (kv.Status, error) {
	for {
		st, err := kv.SendOrder(ctx, e.socketPath(), kv.Order{})
		if err == nil && st.PID == p.PID {
			return st, nil
		}
		select {
		case <-p.Gone:
			return st, errGone
		case <-ctx.Done():
			return st, fmt.Errorf("demodb %d is not responding: %w", p.PID, errors.Join(context.Cause(ctx), err))
		case <-time.After(pollInterval):
		}
	}
}

// pollInterval is the time between two status requests, short enough that users do not notice it.
const pollInterval = 5 * time.Millisecond
