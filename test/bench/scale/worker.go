//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// hostsPerWorker keeps a worker process below the file descriptor limit.
const hostsPerWorker = 5000

// heapPerAgent is how many bytes an agent allocates between two garbage collections.
const heapPerAgent = 400 << 10

// HostSpec identifies a simulated host.
type HostSpec struct {
	Name   string
	Number int
	Files  identity.Files
}

// Worker runs many agents in a child process, which the benchmark controls through net/rpc. Hosts are addressed
// by index, and the two hosts of a pair are adjacent.
type Worker struct {
	ctx   context.Context
	hosts []*host
	stats recorder
}

// serveWorker serves the benchmark's calls until it disconnects.
func serveWorker(ctx context.Context) error {
	// Thousands of agents would wait here for one garbage collector. In real life each has its own.
	debug.SetGCPercent(-1)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	s := rpc.NewServer()
	if err := s.Register(&Worker{ctx: ctx}); err != nil {
		return err
	}
	s.ServeConn(pipe{os.Stdin, os.Stdout})
	return nil
}

// pipe combines two files into one connection.
type pipe struct {
	io.ReadCloser
	out io.WriteCloser
}

func (p pipe) Write(b []byte) (int, error) { return p.out.Write(b) }
func (p pipe) Close() error                { return errors.Join(p.ReadCloser.Close(), p.out.Close()) }

// WorkerConfig lists the hosts of a worker.
type WorkerConfig struct {
	Memory    int64 // bytes that it may use before it collects garbage
	Endpoints []string
	Hosts     []HostSpec
	Instances int // of each host
}

// Configure prepares the agents.
func (c *Worker) Configure(i WorkerConfig, _ *struct{}) error {
	debug.SetMemoryLimit(i.Memory)
	// In a virtual machine the first use of a page can take longer than a heartbeat.
	room := make([]byte, min(i.Memory*3/4, int64(len(i.Hosts))*heapPerAgent))
	for page := 0; page < len(room); page += os.Getpagesize() {
		room[page] = 1
	}
	runtime.GC()
	for n, g := range i.Hosts {
		keeper, err := identity.Open(g.Files, identity.Host, nil)
		if err != nil {
			return err
		}
		h := &host{name: g.Name, number: g.Number, endpoints: i.Endpoints, keeper: keeper, stats: &c.stats,
			instances: make([]instance, i.Instances)}
		if c.hosts = append(c.hosts, h); n%2 == 1 {
			h.partner, c.hosts[n-1].partner = c.hosts[n-1], h
		}
	}
	return nil
}

// StartRequest selects the hosts to start, and how many per second (0: all at once).
type StartRequest struct {
	Indexes []int
	Pace    float64
}

// Start starts agents.
func (c *Worker) Start(a StartRequest, _ *struct{}) error {
	begun := time.Now()
	for n, index := range a.Indexes {
		if a.Pace > 0 {
			_ = clock.Sleep(c.ctx, time.Until(begun.Add(time.Duration(float64(n)/a.Pace*float64(time.Second)))))
		}
		c.hosts[index].start(c.ctx)
		catchUp()
	}
	return nil
}

// catchUp waits for the run queue to drain. Real agents have their own CPUs; here, thousands that start together
// would starve each other until their calls time out.
func catchUp() {
	waiting := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	for metrics.Read(waiting); waiting[0].Value.Uint64() > 2; metrics.Read(waiting) {
		time.Sleep(time.Millisecond)
	}
}

// Lose makes hosts unreachable, all at once.
func (c *Worker) Lose(indexes []int, _ *struct{}) error {
	for _, index := range indexes {
		c.hosts[index].cutPower()
	}
	return nil
}

// Stop makes hosts unreachable and stops their agents one at a time, so that other agents keep running.
func (c *Worker) Stop(indexes []int, _ *struct{}) error {
	_ = c.Lose(indexes, nil)
	for _, index := range indexes {
		c.hosts[index].stopAgent()
		catchUp()
	}
	return nil
}

// WorkerStatus summarizes a worker's hosts.
type WorkerStatus struct {
	Primaries []int  // host indexes
	Alone     []int  // those of them that commit without their mirrors
	Leased    int    // primaries of armed pairs that have had a lease since their start
	Reserves  int    // hosts with two sessions
	Term      uint64 // the highest that any host has received
	Tally            // until now
}

// Status returns the state of the hosts.
func (c *Worker) Status(_ struct{}, s *WorkerStatus) error {
	for index, h := range c.hosts {
		is := h.readStatus()
		s.Term = max(s.Term, is.term)
		if is.sessions > 1 {
			s.Reserves++
		}
		if is.primary {
			s.Primaries = append(s.Primaries, index)
		}
		if is.alone {
			s.Alone = append(s.Alone, index)
		}
		if is.armed {
			s.Leased++
		}
	}
	s.Tally = c.stats.readTally()
	collections := []metrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}}
	metrics.Read(collections)
	s.Tally[collected] = int(collections[0].Value.Uint64())
	return nil
}

// CollectGarbage runs the collector now, so that it does not run during a measurement.
func (c *Worker) CollectGarbage(struct{}, *struct{}) error {
	runtime.GC()
	return nil
}

// Answers summarizes the heartbeat responses since the last TakeAnswers.
type Answers struct {
	Count int
	Late  time.Duration // 99th percentile of latency
}

// TakeAnswers returns and resets the response statistics.
func (c *Worker) TakeAnswers(_ struct{}, a *Answers) error {
	a.Count, a.Late = c.stats.takeLatencies()
	return nil
}

// worker is the benchmark's handle on a Worker process.
type worker struct {
	*rpc.Client
	process *exec.Cmd
}

// Pid returns the worker's process ID.
func (c worker) Pid() int { return c.process.Process.Pid }

func startWorker(ctx context.Context, i WorkerConfig) (worker, error) {
	c := worker{process: exec.CommandContext(ctx, "/proc/self/exe", "-worker")}
	c.process.Stderr = os.Stderr
	// Linux may divide CPU time by session, and each node has its own.
	c.process.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	in, err := c.process.StdinPipe()
	if err != nil {
		return c, err
	}
	out, err := c.process.StdoutPipe()
	if err != nil {
		return c, err
	}
	if err := c.process.Start(); err != nil {
		return c, err
	}
	c.Client = rpc.NewClient(pipe{out, in})
	return c, c.Call("Worker.Configure", i, nil)
}

// close disconnects and waits for the process to exit.
func (c worker) close() error { return errors.Join(c.Close(), c.process.Wait()) }

type workers []worker

// forEach calls all workers concurrently.
func (all workers) forEach(call func(n int, c worker) error) error {
	failed := make(chan error, len(all))
	for n, c := range all {
		go func() { failed <- call(n, c) }()
	}
	var err error
	for range all {
		err = errors.Join(err, <-failed)
	}
	return err
}

// callAll calls a method of each worker with its share of the hosts.
func (all workers) callAll(method string, who hostSet) error {
	return all.forEach(func(n int, c worker) error { return c.Call(method, who[n], nil) })
}

func (all workers) collectGarbage() error {
	return all.forEach(func(_ int, c worker) error { return c.Call("Worker.CollectGarbage", struct{}{}, nil) })
}

// hostSet holds host indexes for each worker.
type hostSet [][]int

func (p hostSet) size() (all int) {
	for _, indexes := range p {
		all += len(indexes)
	}
	return all
}

// partners returns the other hosts of the same pairs.
func (p hostSet) partners() hostSet {
	others := make(hostSet, len(p))
	for n, indexes := range p {
		for _, index := range indexes {
			others[n] = append(others[n], index^1)
		}
	}
	return others
}

func (all workers) readStatuses() ([]WorkerStatus, error) {
	seen := make([]WorkerStatus, len(all))
	err := all.forEach(func(n int, c worker) error { return c.Call("Worker.Status", struct{}{}, &seen[n]) })
	return seen, err
}

// state is the sum over all workers.
type state struct {
	alone            int // within the given hostSet
	leased, reserves int
	term             uint64
	Tally
}

// formatSince describes the change from an earlier state.
func (s state) formatSince(before state) string {
	text := s.plus(before.Tally, -1).String()
	if before.term != 0 && s.term > before.term {
		text += fmt.Sprintf("; elections: %d", s.term-before.term)
	}
	return text
}

func (all workers) readState(p hostSet) (sum state, err error) {
	seen, err := all.readStatuses()
	for n, s := range seen {
		sum.leased, sum.reserves, sum.Tally = sum.leased+s.Leased, sum.reserves+s.Reserves, sum.plus(s.Tally, 1)
		sum.term = max(sum.term, s.Term)
		if p == nil {
			continue
		}
		for _, index := range p[n] {
			if _, is := slices.BinarySearch(s.Alone, index); is {
				sum.alone++
			}
		}
	}
	return sum, err
}
