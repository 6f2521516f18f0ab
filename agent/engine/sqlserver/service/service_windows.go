package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/mgr"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// exitQueue is the number of unread exits to buffer; beyond it the oldest is dropped.
	exitQueue = 16
	// killedExitCode is the exit code of a process that the agent terminates.
	killedExitCode = 1
)

// windowsService is a Service on Windows' service control manager and process handles.
type windowsService struct {
	name    string
	log     *slog.Logger
	exits   chan engine.Exit
	watches sync.WaitGroup

	mu     sync.Mutex
	known  map[string]*handle // by run
	closed bool
	stop   windows.Handle // event that stops the watchers

	stopped []string // dependent services that Stop and Kill have stopped, in that order
	starter starter
	ending  int // calls of Stop and Kill that are under way
}

// handle refers to one process, even if its PID is reused.
type handle struct {
	pid     int
	run     string
	process windows.Handle
	gone    chan struct{} // closed when the process has exited
	asked   bool          // guarded by windowsService.mu
}

func openService(c Config, log *slog.Logger) (Service, error) {
	if c.WindowsService == "" {
		return nil, errors.New("service: set windows_service; unit and command are for Linux")
	}
	stop, err := windows.CreateEvent(nil, 1, 0, nil)
	if err != nil {
		return nil, fmt.Errorf("create an event: %w", err)
	}
	idle := starter{cancel: func() {}, done: make(chan struct{})}
	close(idle.done)
	return &windowsService{
		name: c.WindowsService, log: log, exits: make(chan engine.Exit, exitQueue), known: map[string]*handle{}, stop: stop,
		starter: idle,
	}, nil
}

// withService opens a service with only the requested access rights.
func withService(name string, access uint32, do func(*mgr.Service) error) error {
	manager, err := windows.OpenSCManager(nil, nil, windows.SC_MANAGER_CONNECT)
	if err != nil {
		return fmt.Errorf("open the service control manager: %w", err)
	}
	defer windows.CloseServiceHandle(manager)
	wide, err := windows.UTF16PtrFromString(name)
	if err != nil {
		return err
	}
	h, err := windows.OpenService(manager, wide, access)
	if err != nil {
		return fmt.Errorf("open service %s: %w (sc query lists them; the agent's account needs the right)", name, err)
	}
	service := &mgr.Service{Name: name, Handle: h}
	defer service.Close()
	return do(service)
}

// serviceStatus reports a service whose process has exited as stopped, which the service control manager does later.
func serviceStatus(name string) (st svc.Status, err error) {
	err = withService(name, windows.SERVICE_QUERY_STATUS, func(service *mgr.Service) error {
		st, err = service.Query()
		return err
	})
	if err == nil && st.ProcessId != 0 && hasExited(st.ProcessId) {
		st.State = svc.Stopped
		st.ProcessId = 0
	}
	return st, err
}

// hasExited returns false if that cannot be found out.
func hasExited(pid uint32) bool {
	process, err := windows.OpenProcess(windows.SYNCHRONIZE, false, pid)
	if err != nil {
		return errors.Is(err, windows.ERROR_INVALID_PARAMETER) // there is no such process
	}
	defer windows.CloseHandle(process)
	event, err := windows.WaitForSingleObject(process, 0)
	return err == nil && event == windows.WAIT_OBJECT_0
}

func (s *windowsService) Exits() <-chan engine.Exit { return s.exits }

// Look finds the service's process and watches it.
func (s *windowsService) Look(context.Context) (Process, error) {
	st, err := serviceStatus(s.name)
	if err != nil {
		return Process{}, err
	}
	if st.ProcessId == 0 {
		return Process{}, nil
	}
	h, err := s.openProcess(int(st.ProcessId))
	if errors.Is(err, errEnded) {
		return Process{}, nil
	}
	if err != nil {
		return Process{}, fmt.Errorf("open process %d of %s: %w", st.ProcessId, s.name, err)
	}
	return Process{PID: h.pid, Run: h.run, Running: true}, nil
}

// errEnded means that a process has exited.
var errEnded = errors.New("the process has ended")

// openProcess returns the handle of a process, and watches one that is new.
func (s *windowsService) openProcess(pid int) (*handle, error) {
	const access = windows.SYNCHRONIZE | windows.PROCESS_TERMINATE | windows.PROCESS_QUERY_LIMITED_INFORMATION
	process, err := windows.OpenProcess(access, false, uint32(pid))
	if errors.Is(err, windows.ERROR_INVALID_PARAMETER) {
		return nil, errEnded // there is no such process
	}
	if err != nil {
		return nil, err
	}
	// The service control manager keeps reporting a process for a while after its exit, and holds it open.
	if event, err := windows.WaitForSingleObject(process, 0); err != nil || event == windows.WAIT_OBJECT_0 {
		return nil, errors.Join(errEnded, err, windows.CloseHandle(process))
	}
	var created, ended, kernel, user windows.Filetime
	if err := windows.GetProcessTimes(process, &created, &ended, &kernel, &user); err != nil {
		return nil, errors.Join(err, windows.CloseHandle(process))
	}
	run := fmt.Sprintf("%d-%d", pid, created.Nanoseconds())
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.known[run]; h != nil {
		return h, windows.CloseHandle(process)
	}
	if s.closed {
		return nil, errors.Join(errors.New("the service is closed"), windows.CloseHandle(process))
	}
	h := &handle{pid: pid, run: run, process: process, gone: make(chan struct{})}
	s.known[run] = h
	s.watches.Go(func() { s.watchProcess(h) })
	return h, nil
}

// watchProcess waits for the exit and reports it if unexpected. It blocks one thread per SQL Server instance.
func (s *windowsService) watchProcess(h *handle) {
	event, err := windows.WaitForMultipleObjects([]windows.Handle{h.process, s.stop}, false, windows.INFINITE)
	s.mu.Lock()
	delete(s.known, h.run)
	asked := h.asked
	s.mu.Unlock()
	ended := err == nil && event == windows.WAIT_OBJECT_0
	var code uint32
	if ended {
		_ = windows.GetExitCodeProcess(h.process, &code) // only for messages
		close(h.gone)
	}
	if err := windows.CloseHandle(h.process); err != nil {
		s.log.Warn("close the handle of a process", "pid", h.pid, "error", err)
	}
	if !ended || asked {
		return
	}
	s.log.Warn("SQL Server's process ended", "pid", h.pid, "service", s.name, "exit_code", code)
	reason := fmt.Sprintf("process %d of %s ended with code %d", h.pid, s.name, code)
	engine.Deliver(s.exits, engine.Exit{Run: h.run, Reason: reason})
}

// Start requests a start from the service control manager and waits until there is a process. It starts no
// dependent service.
func (s *windowsService) Start(ctx context.Context) error {
	for {
		p, err := s.Look(ctx)
		if err != nil || p.Running {
			return err
		}
		err = withService(s.name, windows.SERVICE_START, func(service *mgr.Service) error { return service.Start() })
		// The manager also returns ALREADY_RUNNING until it notices that the process was killed.
		if err != nil && !errors.Is(err, windows.ERROR_SERVICE_ALREADY_RUNNING) {
			return fmt.Errorf("start service %s: %w", s.name, err)
		}
		if err := clock.Sleep(ctx, pollInterval); err != nil {
			return fmt.Errorf("start service %s: no process appeared: %w", s.name, err)
		}
	}
}

// expectExit marks the exit of the service's process as expected. Without a process it returns nil.
func (s *windowsService) expectExit() (*handle, error) {
	st, err := serviceStatus(s.name)
	if err != nil || st.ProcessId == 0 {
		return nil, err
	}
	h, err := s.openProcess(int(st.ProcessId))
	if errors.Is(err, errEnded) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	h.asked = true
	s.mu.Unlock()
	return h, nil
}

// Stop stops the dependent services and then the instance, and waits until its process has exited.
func (s *windowsService) Stop(ctx context.Context) error {
	defer s.allowStarter()
	if err := awaitStarter(ctx, s.cancelStarter()); err != nil {
		return fmt.Errorf("stop service %s: %w", s.name, err)
	}
	h, err := s.expectExit()
	if err != nil || h == nil {
		return err
	}
	if err = s.stopDependents(ctx); err == nil {
		err = requestStop(s.name)
	}
	if err != nil {
		return fmt.Errorf("stop service %s: %w", s.name, err)
	}
	select {
	case <-h.gone:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("service %s has not stopped: %w", s.name, context.Cause(ctx))
	}
}

// Kill terminates the instance, then what would restart it, and then the instance again in case that was faster.
func (s *windowsService) Kill(ctx context.Context) error {
	starting := s.cancelStarter()
	defer s.allowStarter()
	err := s.terminateProcess(ctx)
	if err := s.killRestartingAgent(); err != nil {
		s.log.WarnContext(ctx, "SQL Server Agent may start SQL Server again", "service", s.name, "error", err)
	}
	if err != nil {
		return err
	}
	if err := awaitStarter(ctx, starting); err != nil {
		return fmt.Errorf("kill %s: %w", s.name, err)
	}
	return s.terminateProcess(ctx)
}

// terminateProcess terminates the service's process until there is none.
func (s *windowsService) terminateProcess(ctx context.Context) error {
	for {
		h, err := s.expectExit()
		if err != nil {
			return fmt.Errorf("kill %s: %w", s.name, err)
		}
		if h == nil {
			return nil
		}
		if err := windows.TerminateProcess(h.process, killedExitCode); err != nil {
			select {
			case <-h.gone:
				continue // it has already exited
			default:
			}
			if !errors.Is(err, windows.ERROR_ACCESS_DENIED) { // also returned for an exiting process
				return fmt.Errorf("terminate process %d of %s: %w", h.pid, s.name, err)
			}
		}
		select {
		case <-h.gone:
		case <-ctx.Done():
			return fmt.Errorf("process %d of %s was terminated and is not gone yet: %w", h.pid, s.name, context.Cause(ctx))
		}
	}
}

// CheckControl opens the service with the rights to start and stop it. Look opens the process with the right to
// terminate it.
func (s *windowsService) CheckControl(ctx context.Context) error {
	err := withService(s.name, windows.SERVICE_START|windows.SERVICE_STOP, func(*mgr.Service) error { return nil })
	if err == nil {
		_, err = s.Look(ctx)
	}
	if err != nil {
		return fmt.Errorf("the agent cannot control %s: %w; run the agent as LocalSystem", s.name, err)
	}
	return nil
}

// Close stops watching the processes.
func (s *windowsService) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	s.starter.cancel()
	s.mu.Unlock()
	err := windows.SetEvent(s.stop)
	s.watches.Wait()
	return errors.Join(err, windows.CloseHandle(s.stop))
}
