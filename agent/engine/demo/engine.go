package demo

import (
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
)

// Engine drives one demodb.
type Engine struct {
	cfg      Config
	log      *slog.Logger
	program  string
	exits    chan engine.Exit
	watchers sync.WaitGroup // goroutines that wait for the ends of processes

	mu     sync.Mutex              // never held while blocking, because Fence needs it
	proc   *process                // the running process, or nil if none is known
	cut    context.CancelCauseFunc // cancels the running call; nil if there is none
	closed bool
}

var _ engine.Engine = (*Engine)(nil)

// exitQueue is how many ends of processes wait for a reader. Each needs a start by the reader's own command or by a
// person, so more than a few means that nobody reads.
const exitQueue = 16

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
	e := &Engine{cfg: cfg, log: logger, program: program, exits: make(chan engine.Exit, exitQueue)}
	p, err := e.attach()
	if err == nil && p != nil {
		e.log.Info("adopted a running demodb", "pid", p.pid, "dir", cfg.DataDir)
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

// Address is where clients and the partner's demodb reach this one.
func (e *Engine) Address() string {
	if e.cfg.Advertise != "" {
		return e.cfg.Advertise
	}
	return e.cfg.Listen
}

func (e *Engine) socket() string { return filepath.Join(e.cfg.DataDir, kv.SocketFile) }

// Exits delivers unexpected exits of demodb.
func (e *Engine) Exits() <-chan engine.Exit { return e.exits }

// Close stops watching demodb and leaves it running.
func (e *Engine) Close() error {
	e.mu.Lock()
	e.closed = true
	var err error
	if e.proc != nil {
		err = e.proc.release()
	}
	e.mu.Unlock()
	e.watchers.Wait()
	return err
}

// runCall runs an engine call so that Fence can cancel it.
func (e *Engine) perform(ctx context.Context, what string, do func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	e.mu.Lock()
	if e.closed {
		e.mu.Unlock()
		return fmt.Errorf("%s: the engine is closed", what)
	}
	e.cut = cancel
	e.mu.Unlock()
	err := do(ctx)
	e.mu.Lock()
	e.cut = nil
	e.mu.Unlock()
	// The fence has killed the instance, regardless of the call's result.
	if errors.Is(context.Cause(ctx), engine.ErrFenced) {
		return fmt.Errorf("%s: %w", what, engine.ErrFenced)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// findProcess returns and watches the process that listens on the admin socket, or nil if there is none. The
// kernel identifies the process, so this also works when it hangs.
func (e *Engine) attach() (*process, error) {
	for {
		pid := listener(e.socket())
		e.mu.Lock()
		known := e.proc
		e.mu.Unlock()
		if pid == 0 || known != nil && known.pid == pid {
			return known, nil // a process that just started may not be listening yet
		}
		p, err := openProcess(pid, nil)
		if errors.Is(err, syscall.ESRCH) || errors.Is(err, fs.ErrNotExist) {
			continue // it exited in the meantime
		}
		if err != nil {
			return nil, fmt.Errorf("adopt demodb %d: %w", pid, err)
		}
		// The PID may have been reused, so check that it still owns the socket.
		if listener(e.socket()) == pid {
			return e.register(p)
		}
		if err := p.release(); err != nil {
			return nil, err
		}
	}
}

// register makes a process the one that runs, and watches it. If it is known already, because a look came upon it while
// it was being started, the known one goes on and learns that it is our child.
func (e *Engine) register(p *process) (*process, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return nil, errors.Join(errors.New("the engine is closed"), p.release())
	}
	if e.proc != nil && e.proc.run == p.run {
		if p.child != nil {
			e.proc.child = p.child
		}
		return e.proc, p.release()
	}
	e.proc = p
	e.watchers.Go(func() { e.watch(p) })
	return p, nil
}

// watch waits for the end of a process and tells the agent, unless the agent asked for it.
func (e *Engine) watch(p *process) {
	if !p.wait() {
		return // let go of by Close
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	reason := "process ended"
	if p.child != nil {
		if state, err := p.child.Wait(); err == nil { // at once: it has ended
			reason = state.String()
		}
	}
	if !p.asked {
		e.log.Warn("demodb exited", "pid", p.pid, "reason", reason, "last_output", e.lastOutput())
		select {
		case e.exits <- engine.Exit{Run: p.run, Reason: reason}:
		default:
		}
	}
	if e.proc == p {
		e.proc = nil
	}
	close(p.gone)
	_ = p.release()
}

// lastOutput returns the last line of demodb's output, for messages.
func (e *Engine) lastOutput() string {
	text, _ := os.ReadFile(filepath.Join(e.cfg.DataDir, kv.OutputFile))
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return lines[len(lines)-1]
}

// start runs demodb detached, as a mirror, and waits until it responds.
func (e *Engine) start(ctx context.Context) (*process, error) {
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
	cmd.Stdout, cmd.Stderr, cmd.Dir = out, out, "/"
	// demodb must not inherit systemd's variables for the agent (NOTIFY_SOCKET, WATCHDOG_USEC).
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "TZ=" + os.Getenv("TZ")}
	detach(cmd)
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start demodb: %w", err)
	}
	p, err := openProcess(cmd.Process.Pid, cmd.Process)
	if err != nil {
		return nil, errors.Join(err, cmd.Process.Kill(), cmd.Wait())
	}
	if p, err = e.register(p); err != nil {
		return nil, err
	}
	// A fence that came before the process was registered has not seen it.
	if errors.Is(context.Cause(ctx), engine.ErrFenced) {
		e.expectEnd(p)
		return nil, errors.Join(engine.ErrFenced, p.signal(syscall.SIGKILL))
	}
	st, err := e.status(ctx, p)
	if errors.Is(err, errGone) {
		return nil, fmt.Errorf("start demodb: it exited immediately: %s", e.lastOutput())
	}
	if err != nil {
		return nil, fmt.Errorf("start demodb: %w", err)
	}
	e.log.InfoContext(ctx, "started demodb", "pid", p.pid, "dir", e.cfg.DataDir, "data", st.Data)
	return p, nil
}

// errGone means that the process exited during a request.
var errGone = errors.New("demodb exited")

// queryStatus polls a process, which may still be starting, until it responds or exits or ctx is done.
func (e *Engine) status(ctx context.Context, p *process) (kv.Status, error) {
	for {
		st, err := kv.Tell(ctx, e.socket(), kv.Order{})
		if err == nil && st.PID == p.pid {
			return st, nil
		}
		select {
		case <-p.gone:
			return st, errGone
		case <-ctx.Done():
			return st, fmt.Errorf("demodb %d is not responding: %w", p.pid, errors.Join(context.Cause(ctx), err))
		case <-time.After(pollPause):
		}
	}
}

// pollInterval is the time between two status requests, short enough that users do not notice it.
const pollPause = 5 * time.Millisecond

// expectEnd marks the end of a process as the agent's wish.
func (e *Engine) expectEnd(p *process) {
	e.mu.Lock()
	defer e.mu.Unlock()
	p.asked = true
}
