package whole

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/witnessd/witnessd/agent"
	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/watchdog"
)

const linkPort = ":7412"

// host is a machine with databases and one agent, which may be stopped.
type host struct {
	w          *world
	name       string
	state, run string // directories of the agent
	clock      time.Duration
	names      []string // of the instances
	dbs        map[string]*database
	tap        *tap // of the running agent; nil if there is none

	agent *agent.Agent
	stop  context.CancelFunc
	ended chan error
	err   error // the agent's exit error
}

func (w *world) newHost(name string, clock time.Duration) *host {
	dir := w.memoryDir()
	h := &host{
		w: w, name: name, state: filepath.Join(dir, "state"), run: filepath.Join(dir, "run"), clock: clock,
		dbs: map[string]*database{},
	}
	w.hosts[name] = h
	return h
}

// memoryDir returns a directory on a memory file system, if there is one. Agents write their files hundreds of
// times per virtual second, and these tests are not about the disk. It is removed after the last agent has exited.
func (w *world) memoryDir() string {
	base := "/dev/shm"
	if st, err := os.Stat(base); err != nil || !st.IsDir() {
		base = ""
	}
	dir, err := os.MkdirTemp(base, "whole-")
	if err != nil {
		w.t.Fatal(err)
	}
	w.dirs = append(w.dirs, dir)
	return dir
}

// startAgent starts the agent, or starts it again.
func (h *host) startAgent() {
	w := h.w
	c := config.Default()
	c.Insecure = true        // the network is in memory
	c.Fence = config.Fence{} // in virtual time there is no kernel
	c.Host, c.StateDir, c.RunDir, c.HTTP.Listen = h.name, h.state, h.run, ""
	c.Link = config.Listen{Listen: h.name + linkPort, Advertise: h.name + linkPort}
	engines := map[string]engine.Engine{}
	for _, name := range h.names {
		c.Instances = append(c.Instances, config.Instance{Name: name})
		engines[name] = memoryEngine{h.dbs[name]}
		h.forgetExits(h.dbs[name])
	}
	for _, n := range w.nodes {
		c.Witness.Endpoints = append(c.Witness.Endpoints, n.id+":7401")
	}
	network := w.net.Host(h.name)
	connect := dial
	if w.taps {
		h.tap = newTap(w, h.name)
		connect = h.tap.dial
	}
	a, err := agent.New(c, agent.Options{
		Clock:   func() lease.Instant { return lease.Instant(h.clock + w.now()) },
		Dial:    func(ctx context.Context, to string) (net.Conn, error) { return connect(ctx, network, to) },
		Engines: engines, Logger: w.logger(h.name),
		StartGuard: func() (watchdog.Process, error) { // It only answers.
			output, input := io.Pipe()
			return watchdog.Process{Input: input, Output: output, Kill: func() {}}, nil
		},
		Listen: func(address string) (net.Listener, error) {
			_, port, err := net.SplitHostPort(address)
			if err != nil {
				return nil, err
			}
			number, err := strconv.Atoi(port)
			if err != nil {
				return nil, err
			}
			return network.Listen(number)
		},
	})
	if err != nil {
		w.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	h.agent, h.stop, h.ended = a, stop, make(chan error, 1)
	go func(ended chan<- error) { ended <- a.Run(ctx) }(h.ended)
	w.logf("agent of %s runs", h.name)
}

// forgetExits drops the exits that occurred while no agent ran.
func (h *host) forgetExits(d *database) {
	for {
		select {
		case <-d.exits:
		default:
			return
		}
	}
}

// stopAgent acts like SIGTERM. At this fence level any exit has the same effect: databases keep running.
func (h *host) stopAgent() {
	if h.stop == nil {
		return
	}
	h.stop()
	h.err = <-h.ended
	h.stop = nil
	h.w.logf("agent of %s stopped", h.name)
}

// losePower simulates a power loss: peers are not notified, and the mark is lost.
func (h *host) losePower() {
	h.w.net.Isolate(h.name)
	h.w.net.Isolate(h.name + "-db")
	h.w.mu.Lock()
	for _, d := range h.dbs {
		d.stopProcess("host lost")
	}
	h.w.mu.Unlock()
	h.stopAgent()
	for _, name := range h.names {
		_ = os.Remove(filepath.Join(h.run, name+".mark"))
	}
	h.w.logf("host %s lost", h.name)
}

// boot restarts a lost machine. Its databases start automatically, as read-only standbys.
func (h *host) boot() {
	for _, name := range []string{h.name, h.name + "-db"} {
		h.w.net.Reset(name)
		h.w.net.Rejoin(name)
	}
	h.w.mu.Lock()
	for _, d := range h.dbs {
		d.start()
	}
	h.w.mu.Unlock()
	h.startAgent()
}

// blockWrites makes the epoch files unwritable, like a failing disk; unblock reverts that.
func (h *host) blockWrites() {
	for _, name := range h.names {
		if err := os.MkdirAll(filepath.Join(h.state, name+".epoch.new"), 0o700); err != nil {
			h.w.t.Fatal(err)
		}
	}
}

func (h *host) unblockWrites() {
	for _, name := range h.names {
		if err := os.Remove(filepath.Join(h.state, name+".epoch.new")); err != nil {
			h.w.t.Fatal(err)
		}
	}
}

// cutWitness partitions the agent from all nodes in both directions; healWitness reverts that.
func (h *host) cutWitness() {
	h.w.logf("cut %s from the witness", h.name)
	for _, n := range h.w.nodes {
		h.w.net.CutBoth(h.name, n.id)
	}
}

func (h *host) healWitness() {
	h.w.logf("heal %s and the witness", h.name)
	for _, n := range h.w.nodes {
		h.w.net.HealBoth(h.name, n.id)
	}
}

// isolate disconnects the running machine from the network; rejoin reverts that.
func (h *host) isolate() {
	h.w.logf("host %s isolated", h.name)
	h.w.net.Isolate(h.name)
	h.w.net.Isolate(h.name + "-db")
}

func (h *host) rejoin() {
	h.w.logf("host %s back on the network", h.name)
	h.w.net.Rejoin(h.name)
	h.w.net.Rejoin(h.name + "-db")
}
