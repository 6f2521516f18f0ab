package lab

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Supervision mirrors the settings in deploy/systemd/witness-agent.service.
type Supervision struct {
	// Watchdog is WatchdogSec: an agent that sends no keepalive for this long is killed. 0: none.
	Watchdog time.Duration
	// AtEnd are the arguments of ExecStopPost, which is witness-agent too; the configuration's path follows them.
	// nil: none.
	AtEnd []string
}

// AtEnd returns the unit's ExecStopPost.
func AtEnd() []string { return []string{"fence", "at-end", "--config"} }

// restartDelay is the unit's RestartSec.
const restartDelay = 100 * time.Millisecond

// supervisor simulates systemd: it restarts an agent that exits (Restart=always), kills one that misses its
// watchdog, and runs a command after each exit. It runs in this process, so freezing a host does not affect it.
type supervisor struct {
	host   *Host
	notify *notifySocket

	mu           sync.Mutex
	agent        *process
	held         bool // an agent that exits stays down
	off          bool // no agent is started any more
	skipStopPost bool // no command is run after the exit: the host has lost its power
	atOnce       bool // restart without delay, because the exit was requested
	started      int
	hung         int // killed by the watchdog

	ended chan struct{}
}

// startSupervisor starts the agent and keeps it running.
func startSupervisor(h *Host) (*supervisor, error) {
	s := &supervisor{host: h, ended: make(chan struct{})}
	var err error
	if s.notify, err = listenNotify(filepath.Join(h.dir, "notify")); err != nil {
		return nil, err
	}
	if err := s.start(); err != nil {
		s.notify.close()
		return nil, err
	}
	go s.run()
	return s, nil
}

func (s *supervisor) run() {
	defer close(s.ended)
	defer s.notify.close()
	for {
		s.watchAgent(s.currentAgent())
		s.afterEnd()
		if !s.mayStart() {
			return
		}
		if err := s.start(); err != nil {
			s.host.fleet.logf("supervisor of %s: %v", s.host.Name, err)
			return
		}
	}
}

func (s *supervisor) currentAgent() *process {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.agent
}

// start starts the agent as the unit would.
func (s *supervisor) start() error {
	h := s.host
	s.notify.reset()
	p := h.agentProgram("run", "--config", h.config)
	p.env = append(p.env, "NOTIFY_SOCKET="+s.notify.path)
	if d := h.Supervision.Watchdog; d > 0 {
		p.env = append(p.env, fmt.Sprintf("WATCHDOG_USEC=%d", d.Microseconds()))
	}
	if h.Supervision.AtEnd != nil {
		p.env = append(p.env, "WITNESS_AGENT_AT_END=1")
	}
	// Nice=-10, because test machines are busy.
	p.before = append([]string{"nice", "-n", "-10"}, p.before...)
	agent, err := h.fleet.startService(h.Name, p, func() bool { return s.hasLostPower() || h.hasStateDiskFailed() })
	if err != nil {
		return fmt.Errorf("start agent of %s: %w", h.Name, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.off { // the power was cut during the start
		agent.signal(syscall.SIGKILL)
	}
	s.agent = agent
	s.started++
	return nil
}

// watchAgent returns when the agent exits, and kills it if the watchdog expires.
func (s *supervisor) watchAgent(agent *process) {
	limit := s.host.Supervision.Watchdog
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	for {
		select {
		case <-agent.done:
			return
		case <-ticker.C:
		}
		if limit > 0 && s.notify.sinceKeepalive() > limit {
			s.mu.Lock()
			s.hung++
			s.mu.Unlock()
			// WatchdogSignal=SIGKILL: a stopped process handles no other signal.
			agent.kill()
			return
		}
	}
}

// hasLostPower reports whether a power cut has begun. The cut removes the host's address before it kills the agent, so
// an agent that is just starting may fail to listen.
func (s *supervisor) hasLostPower() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.skipStopPost
}

// afterEnd runs ExecStopPost. Its child processes keep running.
func (s *supervisor) afterEnd() {
	if s.hasLostPower() || s.host.Supervision.AtEnd == nil {
		return
	}
	p, err := startProcess(s.host.agentProgram(append(slices.Clone(s.host.Supervision.AtEnd), s.host.config)...))
	if err != nil {
		s.host.fleet.logf("supervisor of %s: ExecStopPost: %v", s.host.Name, err)
		return
	}
	select {
	case <-p.done:
	case <-time.After(2 * time.Second): // TimeoutStopSec
		p.kill()
		s.host.fleet.logf("supervisor of %s: ExecStopPost did not finish within 2 s", s.host.Name)
		return
	}
	if code := p.cmd.ProcessState.ExitCode(); code != 0 {
		s.host.fleet.logf("supervisor of %s: ExecStopPost: exit code %d", s.host.Name, code)
	}
}

// mayStart waits until a restart is due. It returns false if the supervisor is shut down.
func (s *supervisor) mayStart() bool {
	s.mu.Lock()
	wait := !s.atOnce
	s.atOnce = false
	s.mu.Unlock()
	if wait {
		time.Sleep(restartDelay)
	}
	for {
		s.mu.Lock()
		held, off := s.held, s.off
		s.mu.Unlock()
		switch {
		case off:
			return false
		case !held:
			return true
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// updateState changes how the supervisor handles the agent's next exit.
func (s *supervisor) updateState(change func(*supervisor)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(s)
}

// notifySocket receives the agent's sd_notify messages.
type notifySocket struct {
	path  string
	conn  *net.UnixConn
	ready atomic.Bool
	fed   atomic.Pointer[time.Time] // nil: never yet
}

func listenNotify(path string) (*notifySocket, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("listen for sd_notify messages: %w", err)
	}
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		return nil, fmt.Errorf("listen for sd_notify messages: %w", err)
	}
	n := &notifySocket{path: path, conn: conn}
	go n.read()
	return n, nil
}

func (n *notifySocket) read() {
	buffer := make([]byte, 4096)
	for {
		size, _, err := n.conn.ReadFromUnix(buffer)
		if err != nil {
			return
		}
		now := time.Now()
		for line := range strings.SplitSeq(string(buffer[:size]), "\n") {
			switch line {
			case "READY=1":
				n.ready.Store(true)
				n.fed.Store(&now)
			case "WATCHDOG=1":
				n.fed.Store(&now)
			}
		}
	}
}

func (n *notifySocket) reset() {
	n.ready.Store(false)
	n.fed.Store(nil)
}

// sinceKeepalive returns the age of the last keepalive, or 0 before the agent is ready.
func (n *notifySocket) sinceKeepalive() time.Duration {
	if fed := n.fed.Load(); n.ready.Load() && fed != nil {
		return time.Since(*fed)
	}
	return 0
}

func (n *notifySocket) close() { _ = n.conn.Close() }
