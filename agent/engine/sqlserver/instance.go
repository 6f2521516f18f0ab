package sqlserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/internal/clock"
)

const (
	// exitQueue is how many ends of processes wait for a reader. Each needs a start by the reader's own command or by a
	// person, so more than a few means that nobody reads; then the oldest goes.
	exitQueue = 16
	// startTimeout is how long an instance may take until it takes logins: it recovers its system databases first, and
	// may be upgrading them.
	startTimeout = 5 * time.Minute
	// stopTimeout is how long an orderly stop of the process may take before it is killed.
	stopTimeout = 10 * time.Second
	// idlePause is at least between two calls of Stop that find nothing to do: the agent asks again as soon as one ends.
	idlePause = 200 * time.Millisecond
	// LookPause is between two looks at something that is expected to change.
	LookPause = 50 * time.Millisecond
)

var (
	// ErrStopped says that there is no process to look at.
	ErrStopped = errors.New("the SQL Server process does not run")
	// ErrHuman says that only a person can decide: what would have to be done may discard commits.
	ErrHuman = errors.New("a person has to decide")
	// ErrClosed says that a call was cut short by Close.
	ErrClosed = errors.New("the engine is closed")
)

// Instance is what the engines that decide about an instance share: its process, a client, and the one call of the
// agent's that is under way, which a fence cuts short.
type Instance struct {
	Config  Config
	Log     *slog.Logger
	Process service.Service
	Client  *Client
	Health  *Health
	// Settle is how long what SQL Server has acknowledged may show no effect: such a command can still fail, silently.
	Settle time.Duration

	exits    chan engine.Exit
	done     chan struct{}  // closed by Close
	work     sync.WaitGroup // of what runs beside the agent's calls
	starting chan struct{}  // a token: over a start of the process, whose end a fence waits for

	mu      sync.Mutex // never held over anything that can take long: a fence needs it
	cut     context.CancelCauseFunc
	closed  bool
	waits   int       // calls that wait for the instance to take logins
	refusal string    // of the last trial login
	idle    time.Time // when Stop last found nothing to do
}

// OpenInstance takes hold of the instance of a configuration. Watch comes next.
func OpenInstance(cfg Config, mode Mode, log *slog.Logger) (*Instance, error) {
	if err := cfg.Validate(mode); err != nil {
		return nil, err
	}
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	process, err := service.Open(cfg.Service, log)
	if err != nil {
		return nil, err
	}
	return NewInstance(cfg, process, log), nil
}

// NewInstance is OpenInstance for a process that is at hand.
func NewInstance(cfg Config, process service.Service, log *slog.Logger) *Instance {
	cfg.relay = &certificateRelay{}
	client := NewClient(cfg, cfg.ConnectAddress())
	return &Instance{
		Config: cfg, Log: log, Process: process, Client: client, Health: NewHealth(cfg, client), Settle: 2 * time.Second,
		exits: make(chan engine.Exit, exitQueue), done: make(chan struct{}), starting: make(chan struct{}, 1),
	}
}

// Address is where clients and the partner's agent reach the instance.
func (i *Instance) Address() string { return i.Config.Address() }

// Exits delivers the ends of the process that nobody asked for.
func (i *Instance) Exits() <-chan engine.Exit { return i.exits }

// Done is closed when the agent lets go of the instance.
func (i *Instance) Done() <-chan struct{} { return i.done }

// Watch tells the agent of the ends that nobody asked for: before is called first, and after when it is told.
func (i *Instance) Watch(before func(run string), after func()) {
	i.work.Go(func() {
		ctx, cancel := i.untilClosed(context.Background()) //nolint:forbidigo // it runs until Close, beyond any call
		defer cancel()
		i.watchLogins(ctx)
	})
	i.work.Go(func() {
		for {
			select {
			case <-i.done:
				return
			case exit, ok := <-i.Process.Exits():
				if !ok {
					return
				}
				before(exit.Run)
				engine.Deliver(i.exits, exit)
				after()
			}
		}
	})
}

// Close lets go of the instance, which goes on running. last is done when no call is under way any more.
func (i *Instance) Close(last func() error) error {
	i.mu.Lock()
	if i.closed {
		i.mu.Unlock()
		return nil
	}
	i.closed = true
	close(i.done)
	if i.cut != nil {
		i.cut(ErrClosed)
	}
	i.mu.Unlock()
	i.work.Wait()
	i.Health.Close()
	return errors.Join(i.Process.Close(), i.Client.Close(), last())
}

// Spawn runs something beside the call that asks for it; not when the instance is closed.
func (i *Instance) Spawn(do func()) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if !i.closed {
		i.work.Go(do)
	}
}

// Perform runs one call of the agent's so that a fence can cut it short.
func (i *Instance) Perform(ctx context.Context, what string, do func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	i.mu.Lock()
	if i.closed {
		i.mu.Unlock()
		return fmt.Errorf("%s: %w", what, ErrClosed)
	}
	i.cut = cancel
	i.mu.Unlock()
	err := do(ctx)
	i.mu.Lock()
	i.cut = nil
	i.mu.Unlock()
	// Whatever came of it, nobody is served here now.
	if errors.Is(context.Cause(ctx), engine.ErrFenced) {
		return fmt.Errorf("%s: %w", what, engine.ErrFenced)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// AssumeRole is Perform for a call that gives the instance its role. Only then may services that depend on it start.
func (i *Instance) AssumeRole(ctx context.Context, what string, do func(context.Context) error) error {
	if err := i.Perform(ctx, what, do); err != nil {
		return err
	}
	if err := service.StartDependents(ctx, i.Process); err != nil {
		i.Log.WarnContext(ctx, "the services that depend on sql server were not started", "error", err)
	}
	return nil
}

// CutShort ends the call that is under way with [engine.ErrFenced].
func (i *Instance) CutShort() {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.cut != nil {
		i.cut(engine.ErrFenced)
	}
}

// Running returns a look at the instance, started if need be, once it takes logins. It does not wait for an instance
// that refuses the login, except for Settle after it was seen coming up: early logins can fail with a valid password.
func Running[L any](ctx context.Context, i *Instance, look func(context.Context) (L, error)) (L, error) {
	i.wait(1)
	defer i.wait(-1)
	begun := now()
	var lastDown time.Time
	for {
		l, err := look(ctx)
		if errors.Is(err, ErrStopped) {
			if err := i.start(ctx); err != nil {
				return l, err
			}
			lastDown = now()
			continue
		}
		switch {
		case err == nil:
			return l, nil
		case ctx.Err() != nil:
			return l, context.Cause(ctx)
		case now().Sub(begun) > startTimeout:
			return l, err
		case ClassOf(err) == ClassUnreachable, Refusal(err) != "" && ClassOf(err) == ClassRetry:
			lastDown = now()
		case Refusal(err) == "" || now().Sub(lastDown) > i.Settle:
			return l, err
		}
		if err := clock.Sleep(ctx, LookPause); err != nil {
			return l, err
		}
	}
}

func (i *Instance) wait(more int) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.waits += more
}

// ComingUp says that a call of the agent's waits for the instance to take logins.
func (i *Instance) ComingUp() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.waits > 0
}

// start starts the process. A fence that comes meanwhile waits for this and kills what came of it.
func (i *Instance) start(ctx context.Context) error {
	i.starting <- struct{}{}
	defer func() { <-i.starting }()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := i.Process.Start(ctx); err != nil {
		return fmt.Errorf("start SQL Server: %w", err)
	}
	i.Log.InfoContext(ctx, "started sql server")
	return nil
}

// Starting says that a start of the process is under way: what comes of it is not known.
func (i *Instance) Starting() bool {
	select {
	case i.starting <- struct{}{}:
		<-i.starting
		return false
	default:
		return true
	}
}

// End makes the process end: it asks, and kills what does not go.
func (i *Instance) End(ctx context.Context) error {
	asked, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	err := i.Process.Stop(asked)
	if err != nil && ctx.Err() == nil {
		i.Log.WarnContext(ctx, "sql server does not stop and is killed", "error", err)
		err = i.Process.Kill(ctx)
	}
	return err
}

// Kill ends the process and returns nil when the kernel says that it is gone, also what comes of a start that was under
// way: that start may have looked for the cut before it was made, and the kill for the process before it was there.
func (i *Instance) Kill(ctx context.Context) error {
	err := i.Process.Kill(ctx)
	if i.Starting() {
		select {
		case i.starting <- struct{}{}:
			err = errors.Join(err, i.Process.Kill(ctx))
			<-i.starting
		case <-ctx.Done():
			err = errors.Join(err, fmt.Errorf("a start of SQL Server was under way and has not ended: %w", context.Cause(ctx)))
		}
	}
	if err != nil {
		return fmt.Errorf("fence: %w", err)
	}
	return nil
}

// WaitIdle spaces calls that find nothing to do.
func (i *Instance) WaitIdle(ctx context.Context) error {
	i.mu.Lock()
	since := now().Sub(i.idle)
	i.mu.Unlock()
	defer func() {
		i.mu.Lock()
		i.idle = now()
		i.mu.Unlock()
	}()
	if since < idlePause {
		return clock.Sleep(ctx, idlePause-since)
	}
	return nil
}

// Until looks again and again until done says so or the timeout has passed. A refused login ends it at once.
func Until[L any](
	ctx context.Context, look func(context.Context) (L, error), timeout time.Duration, done func(L) bool,
) (L, bool, error) {
	begun := now()
	for {
		l, err := look(ctx)
		if err == nil && done(l) {
			return l, true, nil
		}
		if ctx.Err() != nil {
			return l, false, context.Cause(ctx)
		}
		if now().Sub(begun) > timeout || ClassOf(err) == ClassLogin {
			return l, false, err
		}
		if err := clock.Sleep(ctx, LookPause); err != nil {
			return l, false, err
		}
	}
}
