package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/mgr"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// runningPollInterval is the wait between two checks whether a started instance has reported that it runs.
const runningPollInterval = 100 * time.Millisecond

// stopDependents stops the services that depend on the instance, because Windows refuses to stop it while they run.
func (s *windowsService) stopDependents(ctx context.Context) error {
	names, err := listDependents(s.name)
	if err != nil {
		return fmt.Errorf("list the services that depend on it: %w", err)
	}
	for _, name := range names {
		wasRunning, err := stopService(ctx, name)
		s.mu.Lock()
		if wasRunning && !slices.Contains(s.stopped, name) {
			s.stopped = append(s.stopped, name)
		}
		s.mu.Unlock()
		if err != nil {
			return fmt.Errorf("stop service %s, which depends on it: %w", name, err)
		}
	}
	return nil
}

func stopService(ctx context.Context, name string) (wasRunning bool, err error) {
	for ; ; wasRunning = true {
		status, err := serviceStatus(name)
		if err != nil || status.State == svc.Stopped {
			return wasRunning, err
		}
		// A service that is starting or stopping accepts no request.
		if status.State == svc.Running || status.State == svc.Paused {
			if err := requestStop(name); err != nil && !errors.Is(err, windows.ERROR_SERVICE_CANNOT_ACCEPT_CTRL) {
				return true, err
			}
		}
		if err := clock.Sleep(ctx, pollInterval); err != nil {
			return true, err
		}
	}
}

func requestStop(name string) error {
	err := withService(name, windows.SERVICE_STOP, func(service *mgr.Service) error {
		_, err := service.Control(svc.Stop)
		return err
	})
	if errors.Is(err, windows.ERROR_SERVICE_NOT_ACTIVE) {
		return nil
	}
	return err
}

// killRestartingAgent terminates SQL Server Agent if it would restart the instance that has just been killed.
func (s *windowsService) killRestartingAgent() error {
	key, err := agentRestartKey(s.name)
	if err != nil || key == "" {
		return err
	}
	_, agent := agentServiceName(s.name)
	status, err := serviceStatus(agent)
	if err != nil || status.ProcessId == 0 {
		return err
	}
	process, err := windows.OpenProcess(windows.PROCESS_TERMINATE, false, status.ProcessId)
	if err != nil {
		return fmt.Errorf("open process %d of %s: %w", status.ProcessId, agent, err)
	}
	s.mu.Lock()
	if !slices.Contains(s.stopped, agent) {
		s.stopped = append(s.stopped, agent)
	}
	s.mu.Unlock()
	return errors.Join(windows.TerminateProcess(process, killedExitCode), windows.CloseHandle(process))
}

// dependentsToStart returns, in starting order, the services that Stop and Kill have stopped. It adds SQL Server
// Agent if that is neither disabled nor set to restart the instance: it must not start at boot, and its jobs
// would never run.
func (s *windowsService) dependentsToStart() []string {
	s.mu.Lock()
	names := slices.Clone(s.stopped)
	s.mu.Unlock()
	slices.Reverse(names)
	_, agent := agentServiceName(s.name)
	if agent == "" || slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, agent) }) {
		return names
	}
	start, errStart := readNumber(servicesKey+`\`+agent, "Start")
	key, errKey := agentRestartKey(s.name)
	if errStart == nil && errKey == nil && start != mgr.StartDisabled && key == "" {
		names = append(names, agent)
	}
	return names
}

// StartDependents starts dependentsToStart in the background, once the instance has reported that it runs.
func (s *windowsService) StartDependents(ctx context.Context) error {
	s.mu.Lock()
	if s.ending > 0 || s.closed {
		s.mu.Unlock()
		return nil // starting a dependent would start the instance again
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	earlier := s.starter
	s.starter = starter{cancel: cancel, done: done}
	s.mu.Unlock()
	earlier.cancel()
	go func() {
		defer close(done)
		defer cancel()
		<-earlier.done
		for _, name := range s.dependentsToStart() {
			if !s.awaitRunning(ctx) {
				return
			}
			err := withService(name, windows.SERVICE_START, func(service *mgr.Service) error { return service.Start() })
			if err != nil && !errors.Is(err, windows.ERROR_SERVICE_ALREADY_RUNNING) {
				s.log.WarnContext(ctx, "a service that depends on SQL Server did not start", "service", name, "error", err)
			}
			s.mu.Lock()
			s.stopped = slices.DeleteFunc(s.stopped, func(stopped string) bool { return stopped == name })
			s.mu.Unlock()
		}
	}()
	return nil
}

// awaitRunning returns true when the instance runs, and false if it stops or ctx ends first.
func (s *windowsService) awaitRunning(ctx context.Context) bool {
	for ctx.Err() == nil {
		status, err := serviceStatus(s.name)
		if err != nil || status.State != svc.StartPending {
			return err == nil && status.State == svc.Running && ctx.Err() == nil
		}
		_ = clock.Sleep(ctx, runningPollInterval) // the loop checks ctx
	}
	return false
}

// starter is the goroutine of StartDependents. Starting a dependent starts the instance too, so the instance is
// not known to stay down until that goroutine has ended.
type starter struct {
	cancel context.CancelFunc
	done   chan struct{}
}

// cancelStarter returns a channel that is closed when no dependent is being started any more. None is started
// until allowStarter is called.
func (s *windowsService) cancelStarter() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ending++
	s.starter.cancel()
	return s.starter.done
}

func (s *windowsService) allowStarter() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ending--
}

func awaitStarter(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	default: // a select between two ready channels could report a timeout
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("a service that depends on it is still being started: %w", context.Cause(ctx))
	}
}
