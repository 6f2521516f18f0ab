package sqlserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// exitQueue is the number of unread exits to buffer. Each exit needs a start by the agent or an operator, so a
	// full queue has no reader; the oldest exit is then dropped.
	exitQueue = 16
	// startTimeout is how long an instance may take to accept logins: it recovers its system databases first, and
	// may be upgrading them.
	startTimeout = 5 * time.Minute
	// stopTimeout is how long a clean shutdown of the process may take before it is killed.
	stopTimeout = 10 * time.Second
	// idleStopInterval rate-limits calls of Stop that have nothing to do, because the agent repeats them
	// immediately.
	idleStopInterval = 200 * time.Millisecond
	// PollInterval is the poll interval while waiting for a change.
	PollInterval = 50 * time.Millisecond
)

var (
	// ErrStopped means that the process is not running.
	ErrStopped = errors.New("the SQL Server process is not running")
	// ErrHuman means that the next step may discard commits and needs an operator's decision.
	ErrHuman = errors.New("an operator must decide")
	// ErrClosed means that Close canceled the call.
	ErrClosed = errors.New("the engine is closed")
)

// Instance is the base of the mirroring and availability engines: the process, a client, and the running engine
// call, which a fence cancels.
type Instance struct {
	Config  Config
	Log     *slog.Logger
	Process service.Service
	Client  *Client
	Health  *Health
	// Settle is how long to wait for the effect of an accepted command, which can still fail silently.
	Settle time.Duration

	version atomic.Value // string; see ServerVersion

	turn     *supervisor.OpLock
	exits    chan engine.Exit
	done     chan struct{}  // closed by Close
	work     sync.WaitGroup // background goroutines
	starting chan struct{}  // semaphore held during a process start; a fence waits for it

	mu      sync.Mutex // never held while blocking, because a fence needs it
	closed  bool
	waits   int       // calls that wait for the instance to accept logins
	refusal string    // of the last trial login
	idle    time.Time // when Stop last found nothing to do
}

// OpenInstance opens the configured instance. Call Watch next.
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

// NewInstance is OpenInstance for an already opened service.
func NewInstance(cfg Config, process service.Service, log *slog.Logger) *Instance {
	cfg.relay = &certificateRelay{}
	client := NewClient(cfg, cfg.ConnectAddress())
	return &Instance{
		Config: cfg, Log: log, Process: process, Client: client, Health: NewHealth(cfg, client), Settle: 2 * time.Second,
		exits: make(chan engine.Exit, exitQueue), done: make(chan struct{}), starting: make(chan struct{}, 1),
		turn: supervisor.NewOpLock(),
	}
}

// Address returns the address at which clients and the partner's agent reach the instance.
func (i *Instance) Address() string { return i.Config.Address() }

// Exits delivers unexpected exits of the process.
func (i *Instance) Exits() <-chan engine.Exit { return i.exits }

// Done returns a channel that Close closes.
func (i *Instance) Done() <-chan struct{} { return i.done }

// Watch forwards unexpected exits to Exits, and calls before and after around each delivery.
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

// Close releases all resources and leaves the instance running. It calls last after the background work has
// finished. A running call is canceled but not awaited.
func (i *Instance) Close(last func() error) error {
	i.mu.Lock()
	if i.closed {
		i.mu.Unlock()
		return nil
	}
	i.closed = true
	close(i.done)
	i.turn.Abort(ErrClosed)
	i.mu.Unlock()
	i.work.Wait()
	i.Health.Close()
	return errors.Join(i.Process.Close(), i.Client.Close(), last())
}

// Spawn runs do in the background, unless the instance is closed.
func (i *Instance) Spawn(do func()) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if !i.closed {
		i.work.Go(do)
	}
}

// Perform runs an engine call so that a fence or Close can cancel it.
func (i *Instance) Perform(ctx context.Context, what string, do func(context.Context) error) error {
	return i.turn.Call(ctx, what, do)
}

// AssumeRole is Perform for a call that gives the instance its role. Only then may services that depend on it start.
func (i *Instance) AssumeRole(ctx context.Context, what string, do func(context.Context) error) error {
	if err := i.Perform(ctx, what, do); err != nil {
		return err
	}
	if err := service.StartDependents(ctx, i.Process); err != nil {
		i.Log.WarnContext(ctx, "cannot start the services that depend on SQL Server", "error", err)
	}
	return nil
}

// BeginFence ends the running call, and every new call until done is called, with [engine.ErrFenced].
func (i *Instance) BeginFence() (done func()) { return i.turn.Fence() }

// Running starts the instance if necessary and polls it until it accepts logins. A refused login is retried only
// for Settle after startup, when logins can fail despite a valid password.
func Running[L any](ctx context.Context, i *Instance, poll func(context.Context) (L, error)) (L, error) {
	i.addLoginWaiters(1)
	defer i.addLoginWaiters(-1)
	begun := clock.Now()
	var lastDown time.Time
	for {
		l, err := poll(ctx)
		if errors.Is(err, ErrStopped) {
			if err := i.start(ctx); err != nil {
				return l, err
			}
			lastDown = clock.Now()
			continue
		}
		switch {
		case err == nil:
			return l, nil
		case ctx.Err() != nil:
			return l, context.Cause(ctx)
		case clock.Since(begun) > startTimeout:
			return l, err
		case ClassOf(err) == ClassUnreachable, Refusal(err) != "" && ClassOf(err) == ClassRetry:
			lastDown = clock.Now()
		case Refusal(err) == "" || clock.Since(lastDown) > i.Settle:
			return l, err
		}
		if err := clock.Sleep(ctx, PollInterval); err != nil {
			return l, err
		}
	}
}

func (i *Instance) addLoginWaiters(more int) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.waits += more
}

// ComingUp reports whether a call is waiting for the instance to accept logins.
func (i *Instance) ComingUp() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.waits > 0
}

// start starts the process. A concurrent fence waits for it and kills the new process.
func (i *Instance) start(ctx context.Context) error {
	i.starting <- struct{}{}
	defer func() { <-i.starting }()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := i.Process.Start(ctx); err != nil {
		return fmt.Errorf("start SQL Server: %w", err)
	}
	i.Log.InfoContext(ctx, "started SQL Server")
	return nil
}

// Starting reports whether a process start is in progress.
func (i *Instance) Starting() bool {
	select {
	case i.starting <- struct{}{}:
		<-i.starting
		return false
	default:
		return true
	}
}

// End shuts the process down, and kills it if that fails.
func (i *Instance) End(ctx context.Context) error {
	asked, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	err := i.Process.Stop(asked)
	if err != nil && ctx.Err() == nil {
		i.Log.WarnContext(ctx, "SQL Server did not stop; killing it", "error", err)
		err = i.Process.Kill(ctx)
	}
	return err
}

// Kill kills the process and returns nil once the kernel reports the exit. It kills again after a concurrent
// start, which may have missed the cancellation and created its process after the first kill.
func (i *Instance) Kill(ctx context.Context) error {
	starting := i.Starting() // checked first, because the start may finish before the first kill returns
	err := i.Process.Kill(ctx)
	if starting || i.Starting() {
		select {
		case i.starting <- struct{}{}:
			err = errors.Join(err, i.Process.Kill(ctx))
			<-i.starting
		case <-ctx.Done():
			err = errors.Join(err, fmt.Errorf("a start of SQL Server is still in progress: %w", context.Cause(ctx)))
		}
	}
	if err != nil {
		return fmt.Errorf("fence: %w", err)
	}
	return nil
}

// WaitIdle rate-limits calls that have nothing to do.
func (i *Instance) WaitIdle(ctx context.Context) error {
	i.mu.Lock()
	since := clock.Since(i.idle)
	i.mu.Unlock()
	defer func() {
		i.mu.Lock()
		i.idle = clock.Now()
		i.mu.Unlock()
	}()
	if since < idleStopInterval {
		return clock.Sleep(ctx, idleStopInterval-since)
	}
	return nil
}

// Until polls until done returns true or the timeout expires. It returns immediately if the login is refused.
func Until[L any](
	ctx context.Context, poll func(context.Context) (L, error), timeout time.Duration, done func(L) bool,
) (L, bool, error) {
	begun := clock.Now()
	for {
		l, err := poll(ctx)
		if err == nil && done(l) {
			return l, true, nil
		}
		if ctx.Err() != nil {
			return l, false, context.Cause(ctx)
		}
		if clock.Since(begun) > timeout || ClassOf(err) == ClassLogin {
			return l, false, err
		}
		if err := clock.Sleep(ctx, PollInterval); err != nil {
			return l, false, err
		}
	}
}
