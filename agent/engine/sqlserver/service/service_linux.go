package service

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// preventRestartTimeout bounds the request that keeps the service manager from restarting a killed instance.
const preventRestartTimeout = 10 * time.Second

// manager starts and stops the process: systemd, or this agent.
type manager interface {
	findProcesses(ctx context.Context) (processes, error)
	start(ctx context.Context) error
	stop(ctx context.Context) error
	// preventRestart keeps the manager from starting the process again while it is being killed; it does not wait.
	preventRestart(ctx context.Context) error
	startChecker
	name() string
}

// linux is a Service on pidfds.
type linux struct {
	manager manager
	log     *slog.Logger
	boot    string
	watcher *process.Watcher

	mu      sync.Mutex
	watched map[string]*process.Run // by runID, until they exit
	current run
	held    chan struct{} // closed when every preventRestart so far has returned
	closed  bool
}

// run is one start of the instance. It ends with the engine process once that has been seen, because the watchdog can
// outlive the engine and the engine can outlive the watchdog. Until then it ends with the main process.
type run struct {
	id           string
	main, engine *process.Run
}

func openService(c Config, log *slog.Logger) (Service, error) {
	l := &linux{log: log, watched: map[string]*process.Run{}, held: make(chan struct{})}
	close(l.held)
	switch {
	case c.Unit != "":
		l.manager = &unit{unit: c.Unit, cgroupRoot: "/sys/fs/cgroup"}
	case len(c.Command) > 0:
		l.manager = &command{args: c.Command, output: c.Output}
	default:
		return nil, fmt.Errorf("service: windows_service (%s) is for Windows; set unit or command", c.WindowsService)
	}
	// Without pidfds the agent could start an instance that it cannot fence.
	self, err := process.Open(os.Getpid())
	if err == nil {
		err = self.Release()
	}
	if err == nil {
		l.boot, err = process.BootID()
	}
	if err == nil {
		l.watcher, err = process.NewWatcher()
	}
	if err != nil {
		return nil, fmt.Errorf("service: SQL Server cannot be supervised on this host: %w", err)
	}
	return l, nil
}

func (l *linux) Exits() <-chan engine.Exit { return l.watcher.Exits }

func (l *linux) RestartGate(ctx context.Context) (string, error) {
	return joinWarnings(l.checkStarts(ctx))
}

func (l *linux) checkStarts(ctx context.Context) ([]engine.Warning, error) {
	return l.manager.checkStarts(ctx)
}

// runID names a process by boot, PID and start time. The engines store it, so its format must not change.
func (l *linux) runID(p process.Process) string {
	return fmt.Sprintf("%.8s-%d-%d", l.boot, p.PID, p.Started)
}

// Look finds the instance and watches it.
func (l *linux) Look(ctx context.Context) (Process, error) {
	for {
		l.mu.Lock()
		p := l.runningEngineLocked()
		l.mu.Unlock()
		if p.Running {
			return p, nil
		}
		found, err := l.manager.findProcesses(ctx)
		if err != nil {
			return Process{}, fmt.Errorf("find the process of %s: %w", l.manager.name(), err)
		}
		if found.main.PID == 0 {
			return Process{}, nil
		}
		p, err = l.adoptProcesses(found)
		if isProcessGone(err) {
			continue
		}
		if err != nil {
			return Process{}, fmt.Errorf("watch %s: %w", l.manager.name(), err)
		}
		return p, nil
	}
}

func (l *linux) runningEngineLocked() Process {
	if r := l.current; r.engine != nil && !l.closed && !l.watcher.Ended(r.engine) {
		return Process{PID: r.engine.PID, Run: r.id, Running: true}
	}
	return Process{}
}

// adoptProcesses makes the processes that were found the current run.
func (l *linux) adoptProcesses(found processes) (Process, error) {
	child, hasChild := found.engineProcess()
	l.mu.Lock()
	defer l.mu.Unlock()
	if p := l.runningEngineLocked(); p.Running {
		return p, nil // a concurrent call was faster
	}
	main, err := l.watchLocked(found.main, l.runID(found.main))
	if err != nil {
		return Process{}, err
	}
	if main != l.current.main {
		l.current = run{id: main.ID, main: main}
	}
	crashed := l.current.engine != nil
	switch {
	case !hasChild && crashed:
		return Process{}, nil // only the watchdog is left
	case !hasChild:
		return Process{PID: main.PID, Run: l.current.id, Running: true}, nil
	}
	id := l.current.id
	if crashed {
		id = l.runID(child) // a second engine is a new run, whatever started it
	}
	watched, err := l.watchLocked(child, id)
	if err != nil {
		return Process{}, err
	}
	// From here on the engine's exit is reported in place of the watchdog's, unless a stop is already under way.
	if main.Asked.Swap(true) && !crashed {
		watched.Asked.Store(true)
	}
	l.current.id = id
	l.current.engine = watched
	return Process{PID: watched.PID, Run: id, Running: true}, nil
}

// isProcessGone reports whether an error means that the process is gone.
func isProcessGone(err error) bool {
	return errors.Is(err, unix.ESRCH) || errors.Is(err, fs.ErrNotExist)
}

// watchLocked watches a process, unless it is watched already. Its exit is reported as that of the run id.
func (l *linux) watchLocked(p process.Process, id string) (*process.Run, error) {
	if l.closed {
		return nil, errors.New("the service is closed")
	}
	key := l.runID(p)
	if r := l.watched[key]; r != nil {
		return r, nil
	}
	r, err := process.NewRun(p.PID, nil)
	if err != nil {
		return nil, err
	}
	if r.Started != p.Started {
		return nil, errors.Join(unix.ESRCH, r.Release()) // the PID has been reused
	}
	r.ID, l.watched[key] = id, r
	l.watcher.Watch(r, func(string) (string, bool) {
		return fmt.Sprintf("process %d of %s ended", r.PID, l.manager.name()), false
	}, func() {
		if !r.Asked.Load() {
			l.log.Warn("SQL Server's process ended", "pid", r.PID, "service", l.manager.name())
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.watched, key)
	})
	return r, nil
}

// Start starts the instance unless it is running.
func (l *linux) Start(ctx context.Context) error {
	if p, err := l.Look(ctx); err != nil || p.Running {
		return err
	}
	if err := l.prepareStart(ctx); err != nil {
		return fmt.Errorf("start %s: %w", l.manager.name(), err)
	}
	if err := l.manager.start(ctx); err != nil {
		return fmt.Errorf("start %s: %w", l.manager.name(), err)
	}
	for {
		p, err := l.Look(ctx)
		if err != nil || p.Running {
			return err
		}
		if err := clock.Sleep(ctx, pollInterval); err != nil {
			return fmt.Errorf("start %s: no process appeared: %w", l.manager.name(), err)
		}
	}
}

// prepareStart kills a watchdog that has outlived its engine, because systemd would consider the unit running. It
// then waits for pending preventRestart calls, which would otherwise stop the new run.
func (l *linux) prepareStart(ctx context.Context) error {
	l.mu.Lock()
	main := l.current.main
	l.mu.Unlock()
	if main != nil && main.Alive() {
		if err := l.Kill(ctx); err != nil {
			return err
		}
	}
	l.mu.Lock()
	held := l.held
	l.mu.Unlock()
	select {
	case <-held:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// expectExits watches the processes, keeps the exit of every watched process from being reported, and returns those
// that are still alive. After an error the result has the processes that could be watched.
func (l *linux) expectExits(list []process.Process) ([]*process.Run, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var errs []error
	for _, p := range list {
		if _, err := l.watchLocked(p, l.runID(p)); err != nil && !isProcessGone(err) {
			errs = append(errs, err)
		}
	}
	var alive []*process.Run
	for _, r := range l.watched {
		r.Asked.Store(true)
		if r.Alive() {
			alive = append(alive, r)
		}
	}
	return alive, errors.Join(errs...)
}

func awaitExits(ctx context.Context, list []*process.Run) error {
	for _, r := range list {
		select {
		case <-r.Gone:
		case <-ctx.Done():
			return fmt.Errorf("process %d is not gone yet: %w", r.PID, context.Cause(ctx))
		}
	}
	return nil
}

// Stop requests a stop from the service manager and waits until the watchdog and the engine have exited.
func (l *linux) Stop(ctx context.Context) error {
	for {
		stopped, err := l.stopOnce(ctx)
		if err != nil {
			return fmt.Errorf("stop %s: %w", l.manager.name(), err)
		}
		if stopped {
			return nil
		}
	}
}

// stopOnce returns true if there was nothing to stop.
func (l *linux) stopOnce(ctx context.Context) (bool, error) {
	found, err := l.manager.findProcesses(ctx)
	if err != nil {
		return false, err
	}
	var list []process.Process
	if found.main.PID != 0 {
		list = append(list, found.main)
	}
	if child, ok := found.engineProcess(); ok {
		list = append(list, child)
	}
	alive, err := l.expectExits(list)
	if err != nil || len(alive) == 0 {
		return true, err
	}
	if err := l.manager.stop(ctx); err != nil {
		return false, err
	}
	return false, awaitExits(ctx, alive)
}

// Kill kills every process of the instance until none is found. That includes a dump writer, which as the engine's
// tracer can keep the engine from exiting.
func (l *linux) Kill(ctx context.Context) error {
	l.preventRestartAsync(ctx)
	for killed := false; ; killed = true {
		found, errFind := l.manager.findProcesses(ctx)
		list, errList := withDescendants(found.all)
		alive, err := l.expectExits(list) // includes processes seen earlier, even if the manager does not respond
		for _, r := range alive {
			err = errors.Join(err, r.Send(unix.SIGKILL))
		}
		if err = errors.Join(err, errList); err == nil {
			err = awaitExits(ctx, alive)
		}
		if err == nil && !killed && len(alive) == 0 {
			err = errFind // nothing is known about the instance
		}
		if err != nil {
			return fmt.Errorf("kill %s: %w", l.manager.name(), err)
		}
		if len(alive) == 0 || errFind != nil {
			return nil //nolint:nilerr // Every process that is known has exited; the manager need not confirm it.
		}
	}
}

// preventRestartAsync does not wait, because the manager can take longer to answer than a fence may take.
func (l *linux) preventRestartAsync(ctx context.Context) {
	done := make(chan struct{})
	l.mu.Lock()
	earlier := l.held
	l.held = done
	l.mu.Unlock()
	go func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), preventRestartTimeout)
		defer cancel()
		if err := l.manager.preventRestart(ctx); err != nil {
			l.log.WarnContext(ctx, "the service manager may start SQL Server again", "service", l.manager.name(), "error", err)
		}
		<-earlier
	}()
}

// CheckControl sends signal 0, which only checks the permission, to the instance's processes.
func (l *linux) CheckControl(ctx context.Context) error {
	if _, err := l.Look(ctx); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.watched {
		if err := r.Send(0); err != nil {
			return fmt.Errorf("the agent cannot kill %s: %w; run the agent as root", l.manager.name(), err)
		}
	}
	return nil
}

// Close stops watching the processes.
func (l *linux) Close() error {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	return l.watcher.Close()
}
