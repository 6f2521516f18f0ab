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

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/proto/identity"
)

// crowdSize is how many agents a process has: more would run out of files.
const crowdSize = 5000

// roomOfOne is how many bytes an agent uses between two collections of garbage.
const roomOfOne = 400 << 10

// Guest is a host whose agent is one of a crowd's.
type Guest struct {
	Name   string
	Number int
	Files  identity.Files
}

// Crowd is the agents of some hosts, in a process of their own that does what the benchmark says by net/rpc. The two of
// a pair are beside each other, and hosts are named by their places in it.
type Crowd struct {
	ctx   context.Context
	hosts []*host
	books books
}

// serveCrowd answers the benchmark until it hangs up.
func serveCrowd(ctx context.Context) error {
	// Thousands of agents would wait here for one garbage collector. In real life each has its own.
	debug.SetGCPercent(-1)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	s := rpc.NewServer()
	if err := s.Register(&Crowd{ctx: ctx}); err != nil {
		return err
	}
	s.ServeConn(pipe{os.Stdin, os.Stdout})
	return nil
}

// pipe is two files as one connection.
type pipe struct {
	io.ReadCloser
	out io.WriteCloser
}

func (p pipe) Write(b []byte) (int, error) { return p.out.Write(b) }
func (p pipe) Close() error                { return errors.Join(p.ReadCloser.Close(), p.out.Close()) }

// Invitation names the hosts of a crowd.
type Invitation struct {
	Memory    int64 // bytes that it may use before it collects garbage
	Endpoints []string
	Guests    []Guest
	Instances int // of each host
}

// Invite prepares the agents.
func (c *Crowd) Invite(i Invitation, _ *struct{}) error {
	debug.SetMemoryLimit(i.Memory)
	// In a virtual machine the first use of a page can take longer than a heartbeat.
	room := make([]byte, min(i.Memory*3/4, int64(len(i.Guests))*roomOfOne))
	for page := 0; page < len(room); page += os.Getpagesize() {
		room[page] = 1
	}
	runtime.GC()
	for n, g := range i.Guests {
		keeper, err := identity.Open(g.Files, identity.Host, nil)
		if err != nil {
			return err
		}
		h := &host{name: g.Name, number: g.Number, endpoints: i.Endpoints, keeper: keeper, books: &c.books,
			instances: make([]instance, i.Instances)}
		if c.hosts = append(c.hosts, h); n%2 == 1 {
			h.partner, c.hosts[n-1].partner = c.hosts[n-1], h
		}
	}
	return nil
}

// Arrival says who comes, and how many in a second; 0: all at once.
type Arrival struct {
	Places []int
	Pace   float64
}

// Come starts agents.
func (c *Crowd) Come(a Arrival, _ *struct{}) error {
	begun := time.Now()
	for n, place := range a.Places {
		if a.Pace > 0 {
			_ = clock.Sleep(c.ctx, time.Until(begun.Add(time.Duration(float64(n)/a.Pace*float64(time.Second)))))
		}
		c.hosts[place].come(c.ctx)
		catchUp()
	}
	return nil
}

// catchUp waits until the agents of this process have had their turn. Each real one has a processor of its own; here
// thousands that start together would keep each other waiting until their calls time out, whatever the witness does.
func catchUp() {
	waiting := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	for metrics.Read(waiting); waiting[0].Value.Uint64() > 2; metrics.Read(waiting) {
		time.Sleep(time.Millisecond)
	}
}

// Lose has hosts fall silent, all at once.
func (c *Crowd) Lose(places []int, _ *struct{}) error {
	for _, place := range places {
		c.hosts[place].lose()
	}
	return nil
}

// Leave loses hosts and ends their agents, one after the other: others in this process are to go on meanwhile.
func (c *Crowd) Leave(places []int, _ *struct{}) error {
	_ = c.Lose(places, nil)
	for _, place := range places {
		c.hosts[place].leave()
		catchUp()
	}
	return nil
}

// Seen is what the hosts of a crowd are.
type Seen struct {
	Primaries []int  // places
	Alone     []int  // those of them that commit without their mirrors
	Leased    int    // primaries of armed pairs that have had a lease since their start
	Reserves  int    // hosts with two sessions
	Term      uint64 // the highest that a host has heard
	Tally            // until now
}

// See tells what the hosts are.
func (c *Crowd) See(_ struct{}, s *Seen) error {
	for place, h := range c.hosts {
		is := h.standing()
		s.Term = max(s.Term, is.term)
		if is.sessions > 1 {
			s.Reserves++
		}
		if is.primary {
			s.Primaries = append(s.Primaries, place)
		}
		if is.alone {
			s.Alone = append(s.Alone, place)
		}
		if is.armed {
			s.Leased++
		}
	}
	s.Tally = c.books.read()
	collections := []metrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}}
	metrics.Read(collections)
	s.Tally[collected] = int(collections[0].Value.Uint64())
	return nil
}

// Clean collects garbage, so that it need not be done while answers are measured.
func (c *Crowd) Clean(struct{}, *struct{}) error {
	runtime.GC()
	return nil
}

// Answers are those to the heartbeats since they were taken last.
type Answers struct {
	Count int
	Late  time.Duration // 99 of 100 came sooner
}

// Take tells of the answers.
func (c *Crowd) Take(_ struct{}, a *Answers) error {
	a.Count, a.Late = c.books.take()
	return nil
}

// crowd is one from outside.
type crowd struct {
	*rpc.Client
	process *exec.Cmd
}

// Pid is that of its process.
func (c crowd) Pid() int { return c.process.Process.Pid }

func startCrowd(ctx context.Context, i Invitation) (crowd, error) {
	c := crowd{process: exec.CommandContext(ctx, "/proc/self/exe", "-crowd")}
	c.process.Stderr = os.Stderr
	// Linux may share the processors among sessions, and each node has one.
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
	return c, c.Call("Crowd.Invite", i, nil)
}

// end hangs up and waits for the process.
func (c crowd) end() error { return errors.Join(c.Close(), c.process.Wait()) }

// crowds are all that take part.
type crowds []crowd

// each calls all of them at once.
func (all crowds) each(call func(n int, c crowd) error) error {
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

// tell calls a method of each crowd with the places of a party.
func (all crowds) tell(method string, who party) error {
	return all.each(func(n int, c crowd) error { return c.Call(method, who[n], nil) })
}

// clean has all of them collect their garbage now.
func (all crowds) clean() error {
	return all.each(func(_ int, c crowd) error { return c.Call("Crowd.Clean", struct{}{}, nil) })
}

// party is some hosts of each crowd, by their places.
type party [][]int

func (p party) size() (all int) {
	for _, places := range p {
		all += len(places)
	}
	return all
}

// partners are the other hosts of the same pairs.
func (p party) partners() party {
	others := make(party, len(p))
	for n, places := range p {
		for _, place := range places {
			others[n] = append(others[n], place^1)
		}
	}
	return others
}

// see looks at all hosts.
func (all crowds) see() ([]Seen, error) {
	seen := make([]Seen, len(all))
	err := all.each(func(n int, c crowd) error { return c.Call("Crowd.See", struct{}{}, &seen[n]) })
	return seen, err
}

// state is that of all crowds together.
type state struct {
	alone            int // of a party
	leased, reserves int
	term             uint64
	Tally
}

// since says what has been counted meanwhile.
func (s state) since(before state) string {
	text := s.plus(before.Tally, -1).String()
	if before.term != 0 && s.term > before.term {
		text += fmt.Sprintf("; elections: %d", s.term-before.term)
	}
	return text
}

func (all crowds) state(p party) (sum state, err error) {
	seen, err := all.see()
	for n, s := range seen {
		sum.leased, sum.reserves, sum.Tally = sum.leased+s.Leased, sum.reserves+s.Reserves, sum.plus(s.Tally, 1)
		sum.term = max(sum.term, s.Term)
		if p == nil {
			continue
		}
		for _, place := range p[n] {
			if _, is := slices.BinarySearch(s.Alone, place); is {
				sum.alone++
			}
		}
	}
	return sum, err
}
