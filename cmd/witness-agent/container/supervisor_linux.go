package container

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/logqueue"
	"github.com/witnessd/witnessd/internal/sys/proc"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// The limits are those of the systemd unit, which explains them. They are counted in ticks, so that the time in which
// the whole container was paused does not count.
const (
	tickInterval    = 100 * time.Millisecond
	watchdogTimeout = 2 * time.Second
	startTimeout    = 10 * time.Second
	flushTimeout    = time.Second
)

// supervisor does for the agent what systemd does on a machine.
type supervisor struct {
	options
	program      string
	log          io.Writer
	notifySocket string

	child     int           // the process of the first start, then the agent; 0: the agent is about to be restarted
	prepared  bool          // the first start has ended
	ready     bool          // this agent has started
	everReady bool          // some agent has, so a database may be running
	stopping  bool          // the container was asked to stop
	silence   time.Duration // since the agent's start or last notification
}

// supervise runs this program with prepareArgs, and then the agent until the container is stopped.
func supervise(ctx context.Context, prepareArgs []string, o options, stderr io.Writer) error {
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program: %w", err)
	}
	proc.IgnoreHangup()          // SIGHUP reloads the official image, so it must not end this one.
	logs := logqueue.New(stderr) // A log reader that hangs must not delay a restart.
	defer logs.Flush(flushTimeout)
	s := &supervisor{options: o, program: program, log: logs}
	return s.run(ctx, prepareArgs)
}

// maintainDatabase does for the database what the agent does not. It runs beside the supervisor's loop, which must not
// wait for a disk.
func (s *supervisor) maintainDatabase(ctx context.Context, agentEnded <-chan struct{}) {
	c, err := config.Load(s.config)
	var db database
	if err == nil {
		db, err = openDatabase(c)
	}
	if err != nil {
		s.printf("%v", err)
		return
	}
	db.maintain(ctx, pairFinder{c, s.partner}, s.log)
	<-agentEnded
	db.stopUnpaired(s.log)
}

func (s *supervisor) run(ctx context.Context, prepareArgs []string) error {
	// With an init process, or the host's PID namespace, this is not PID 1.
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("adopt orphaned processes: %w", err)
	}
	notifications, closeSocket, err := s.listenForNotifications()
	if err != nil {
		return err
	}
	defer closeSocket()
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, unix.SIGCHLD)
	defer signal.Stop(exits)
	s.child, err = s.start(nil, prepareArgs...)
	if err != nil {
		return err
	}
	var maintenance sync.WaitGroup
	ended := make(chan struct{})
	defer maintenance.Wait()
	defer close(ended)
	beginMaintenance := sync.OnceFunc(func() { maintenance.Go(func() { s.maintainDatabase(ctx, ended) }) })
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()
	for stop := ctx.Done(); ; {
		select {
		case <-stop:
			stop = nil
			s.stopping = true
			s.forwardStop()
		case message := <-notifications:
			s.handleNotification(message)
			if s.everReady { // From now on, only a stop ends the container.
				beginMaintenance()
			}
		case <-ticker.C:
			s.handleTick()
		case <-exits:
			if status, exited := s.reap(); exited {
				if done, err := s.handleExit(status); done {
					return err
				}
			}
		}
	}
}

// start returns the ID of a new process. Only reap may wait for it.
func (s *supervisor) start(env []string, args ...string) (int, error) {
	pid, err := syscall.ForkExec(s.program, append([]string{s.program}, args...), &syscall.ProcAttr{
		Env: append(os.Environ(), env...), Files: []uintptr{0, 1, 2},
		Sys: &syscall.SysProcAttr{Setsid: true}, // Ctrl-C on the container's terminal must reach only the supervisor.
	})
	if err != nil {
		return 0, fmt.Errorf("start %s %s: %w", s.program, args[0], err)
	}
	return pid, nil
}

// reap waits for all processes that have exited, and reports whether the child is among them.
func (s *supervisor) reap() (status unix.WaitStatus, exited bool) {
	for {
		var its unix.WaitStatus
		switch pid, err := unix.Wait4(-1, &its, unix.WNOHANG, nil); {
		case errors.Is(err, unix.EINTR):
		case pid <= 0:
			return status, exited
		case pid == s.child:
			status = its
			exited = true
		}
	}
}

// handleExit reports whether the container ends. That kills the database, so it never does for a failure of an agent
// that may have one.
func (s *supervisor) handleExit(status unix.WaitStatus) (done bool, err error) {
	succeeded := status.Exited() && status.ExitStatus() == 0
	wasReady := s.ready
	s.child = 0
	s.ready = false
	switch {
	case s.stopping && (succeeded || !wasReady):
		return true, nil
	case !s.prepared && succeeded:
		s.prepared = true
		s.startAgent()
		return false, nil
	case !s.everReady:
		err = fmt.Errorf("the container could not start (%s); see the error above", describeExit(status))
		if status.ExitStatus() == 2 {
			err = cmdline.WrapUsage(err)
		}
		return true, err
	}
	s.printf("the agent has ended (%s); restarting it", describeExit(status))
	if _, err := s.start(nil, "fence", "at-end", "--wait", "--config", s.config); err != nil {
		s.printf("%v", err)
	}
	return false, nil
}

func describeExit(status unix.WaitStatus) string {
	if status.Signaled() {
		return "signal: " + status.Signal().String()
	}
	return fmt.Sprintf("exit code %d", status.ExitStatus())
}

func (s *supervisor) startAgent() {
	var err error
	s.silence = 0
	s.child, err = s.start([]string{
		"NOTIFY_SOCKET=" + s.notifySocket, fmt.Sprint("WATCHDOG_USEC=", watchdogTimeout.Microseconds()),
		"WITNESS_AGENT_AT_END=1",
	}, "run", "--config", s.config)
	if err != nil {
		s.printf("%v", err)
	}
}

func (s *supervisor) handleTick() {
	if !s.prepared {
		return
	}
	if s.child == 0 {
		s.startAgent()
		return
	}
	limit := startTimeout
	if s.ready {
		limit = watchdogTimeout
	}
	s.silence += tickInterval
	if s.silence == limit {
		s.printf("the agent has not responded for %v; killing it", limit)
		s.signal(unix.SIGKILL)
	}
}

func (s *supervisor) handleNotification(message string) {
	switch strings.TrimSpace(message) {
	case systemd.Ready:
		s.ready = true
		s.everReady = true
		s.silence = 0
		s.forwardStop()
	case systemd.Watchdog:
		s.silence = 0
	}
}

// forwardStop asks for a handover once the agent has its signal handler. An earlier signal would be lost.
func (s *supervisor) forwardStop() {
	switch {
	case !s.stopping:
	case !s.prepared:
		s.signal(unix.SIGTERM)
	case s.ready:
		s.signal(unix.SIGUSR1)
	}
}

func (s *supervisor) signal(sig unix.Signal) {
	if s.child != 0 {
		_ = unix.Kill(s.child, sig) // It cannot be gone, because only reap removes it.
	}
}

// listenForNotifications serves the socket of sd_notify(3). It is in a private directory, because a database must not
// be able to feed the watchdog.
func (s *supervisor) listenForNotifications() (messages <-chan string, closeSocket func(), err error) {
	dir, err := os.MkdirTemp("", "witness-agent-")
	if err != nil {
		return nil, nil, fmt.Errorf("create the watchdog's socket: %w", err)
	}
	s.notifySocket = dir + "/notify"
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: s.notifySocket})
	if err != nil {
		return nil, nil, fmt.Errorf("create the watchdog's socket: %w", errors.Join(err, os.Remove(dir)))
	}
	received := make(chan string)
	closed := make(chan struct{})
	go func() {
		buffer := make([]byte, 4096)
		for n, err := conn.Read(buffer); err == nil; n, err = conn.Read(buffer) {
			select {
			case received <- string(buffer[:n]):
			case <-closed:
			}
		}
	}()
	return received, func() {
		close(closed)
		_ = conn.Close()
		_ = os.RemoveAll(dir)
	}, nil
}

func (s *supervisor) printf(format string, args ...any) { printLine(s.log, format, args...) }

// printLine writes to the container's log.
func printLine(w io.Writer, format string, args ...any) {
	_, _ = fmt.Fprintf(w, "container: "+format+"\n", args...)
}
