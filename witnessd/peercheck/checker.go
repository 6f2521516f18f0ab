// Package peercheck gathers the evidence that a witness could survive its next fault. Open connections hide a closed
// firewall or a bad certificate until an election needs a new one, so every few seconds each node opens a new
// connection to both ports of each other voter. The answers also carry the voters' clocks.
//
// A [Checker] holds what one node has seen. [Review] combines that of all nodes, on the leader. Neither is on the path
// of a lease, an election or a failover.
package peercheck

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

const (
	probeInterval = 3 * time.Second
	// linkTimeout is the age at which the result of a probe proves nothing.
	linkTimeout = 10 * time.Second
	// WaitTimeout is how long a caller waits for missing evidence. A probe takes three round trips.
	WaitTimeout = time.Second
	// clockWaitTimeout is how long a request waits for the first comparison of clocks. It outlasts a slow probe.
	clockWaitTimeout   = 3 * time.Second
	clockRetryInterval = 200 * time.Millisecond
	// ContactTimeout is how recent a Raft message must be to show that a node runs.
	ContactTimeout = time.Second
	// minFailedRounds keeps a node from reporting another one that is just starting or stopping, or briefly busy.
	minFailedRounds = 2
)

// Member is a node in the Raft configuration.
type Member struct {
	ID, RaftAddress, APIAddress string
	Voter                       bool
	InContact                   bool // this node has exchanged a Raft message with it within ContactTimeout
}

// Options configure a Checker.
type Options struct {
	Self string
	// Members returns all members including this node, or none if this node is not a member.
	Members func() []Member
	// ProbeRaft and QueryAPI each make one call on a new connection, within a timeout of their own.
	ProbeRaft func(context.Context, Member) error
	QueryAPI  func(context.Context, Member) (*witnessv1.GetStatusResponse, error)
	Wall      func() int64 // Unix milliseconds
	Log       *slog.Logger
}

// Checker probes the other nodes. Its methods may be called from any goroutine.
type Checker struct {
	o      Options
	probes sync.WaitGroup

	mu           sync.Mutex
	running      context.Context          // nil outside Run
	urgent       map[string]chan struct{} // by node; closed when the probe that callers wait for ends
	links        map[string]link
	clocks       map[string]clockSample
	failedRounds map[string]int // in a row, while the node was known to run
}

// link is the result of a probe.
type link struct {
	began    time.Time
	failure  string   // empty: both ports answered
	rejected bool     // one side refused the other's certificate
	running  []string // the nodes that this probe has shown to run
}

// New returns a checker that has no evidence yet.
func New(o Options) *Checker {
	return &Checker{o: o, urgent: map[string]chan struct{}{}, links: map[string]link{}, clocks: map[string]clockSample{}}
}

// Run probes all other voters and then calls afterRound, repeatedly until ctx ends.
func (c *Checker) Run(ctx context.Context, afterRound func(context.Context)) {
	setRunning := func(ctx context.Context) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.running = ctx
	}
	setRunning(ctx)
	defer c.probes.Wait()
	defer setRunning(nil)
	ticker := time.NewTicker(probeInterval)
	defer ticker.Stop()
	for {
		c.runRound(ctx)
		if ctx.Err() == nil {
			afterRound(ctx)
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

func (c *Checker) otherVoters() []Member {
	return slices.DeleteFunc(c.o.Members(), func(m Member) bool { return m.ID == c.o.Self || !m.Voter })
}

func (c *Checker) runRound(ctx context.Context) {
	voters := c.otherVoters()
	links := make([]link, len(voters))
	var probes sync.WaitGroup
	for i, m := range voters {
		probes.Go(func() { links[i] = c.probe(ctx, m) })
	}
	probes.Wait()
	failedRounds := map[string]int{}
	for i, m := range voters {
		runs := m.InContact || slices.ContainsFunc(links, func(l link) bool { return slices.Contains(l.running, m.ID) })
		if links[i].failure == "" || !runs || ctx.Err() != nil {
			continue
		}
		failedRounds[m.ID] = c.failedRounds[m.ID] + 1 // only this goroutine writes the field
		if failedRounds[m.ID] == minFailedRounds {
			c.o.Log.WarnContext(ctx, "cannot open a new connection to a running node", "node", m.ID, "error", links[i].failure)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failedRounds = failedRounds
}

// probe calls both ports of a node, and records the result.
func (c *Checker) probe(ctx context.Context, m Member) link {
	l := link{began: clock.Now()}
	raft := make(chan error, 1)
	go func() { raft <- c.o.ProbeRaft(ctx, m) }()
	answer, apiErr := c.o.QueryAPI(ctx, m)
	roundTrip := clock.Since(l.began)
	if apiErr == nil && answer.GetNode() != m.ID {
		answer, apiErr = nil, fmt.Errorf("node %s answers there", answer.GetNode())
	}
	raftErr := <-raft
	switch { // the Raft port goes first, because gRPC often reports a refused certificate as a broken pipe
	case raftErr != nil:
		l.failure = fmt.Sprintf("Raft port %s: %v", m.RaftAddress, raftErr)
	case apiErr != nil:
		l.failure = fmt.Sprintf("API port %s: %s", m.APIAddress, status.Convert(apiErr).Message())
	}
	l.failure = limits.TruncateText(limits.OneLine(strings.ToValidUTF8(l.failure, "?")))
	l.rejected = identity.IsRejection(raftErr)
	if raftErr == nil || apiErr == nil || l.rejected {
		l.running = append(l.running, m.ID)
	}
	for _, n := range answer.GetNodes() { // only a leader reports contacts
		if n.GetLastContact() != nil && n.GetLastContact().AsDuration() < ContactTimeout {
			l.running = append(l.running, n.GetId())
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !l.began.Before(c.links[m.ID].began) {
		c.links[m.ID] = l
	}
	if answer.GetAt() != nil {
		c.clocks[m.ID] = clockSample{answer.GetAt().AsTime(), l.began.Add(roundTrip / 2), roundTrip / 2}
	}
	return l
}

func (l link) isFresh() bool { return !l.began.IsZero() && clock.Since(l.began) < linkTimeout }

func (l link) works() bool { return l.isFresh() && l.failure == "" }

// probeNow probes those of the named nodes to which this node has no fresh, working link, and waits for at most
// WaitTimeout. Concurrent callers share a probe. They do not wait for a round, which may predate the node's start.
func (c *Checker) probeNow(ctx context.Context, nodes []string) {
	ctx, cancel := context.WithTimeout(ctx, WaitTimeout)
	defer cancel()
	var pending []<-chan struct{}
	for _, m := range c.o.Members() {
		if m.ID != c.o.Self && slices.Contains(nodes, m.ID) {
			pending = append(pending, c.startUrgentProbe(m))
		}
	}
	for _, done := range pending {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

// startUrgentProbe returns a channel that is closed when there is no more to wait for.
func (c *Checker) startUrgentProbe(m Member) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if done := c.urgent[m.ID]; done != nil {
		return done
	}
	done := make(chan struct{})
	ctx := c.running
	if ctx == nil || c.links[m.ID].works() {
		close(done)
		return done
	}
	c.urgent[m.ID] = done
	c.probes.Go(func() {
		c.probe(ctx, m)
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.urgent, m.ID)
		close(done)
	})
	return done
}

// Links returns the fresh results of this node's probes. It first tries to get a working link to the named nodes.
func (c *Checker) Links(ctx context.Context, probe []string) *witnessv1.NodeLinks {
	c.probeNow(ctx, probe)
	c.mu.Lock()
	defer c.mu.Unlock()
	all := &witnessv1.NodeLinks{}
	for _, id := range slices.Sorted(maps.Keys(c.links)) {
		l := c.links[id]
		if !l.isFresh() {
			continue
		}
		m := &witnessv1.NodeLink{Node: id, Error: l.failure, Rejected: l.rejected}
		if s, sampled := c.clocks[id]; sampled && l.failure == "" {
			m.ClockOffset = durationpb.New(s.offset(c.o.Wall()))
		}
		all.Links = append(all.Links, m)
	}
	return all
}

// Problems returns this node's failed links to running nodes, and its disagreement with their clocks. It does not wait.
func (c *Checker) Problems() (problems []protocol.NodeProblem) {
	if v := c.Clock(); v.Disagrees() {
		problems = append(problems, v.problem())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(c.failedRounds)) {
		if l := c.links[id]; c.failedRounds[id] >= minFailedRounds && l.failure != "" {
			problems = append(problems, brokenLink{from: c.o.Self, to: id, failure: l.failure, rejected: l.rejected}.
				problemOf(c.o.Self))
		}
	}
	return problems
}

// Clock compares this node's wall clock, as it is now, with the last samples of the other voters' clocks. A jump of
// this clock therefore counts at once. It does not wait.
func (c *Checker) Clock() ClockVerdict {
	members := c.o.Members()
	c.mu.Lock()
	defer c.mu.Unlock()
	voters := 0
	wall := c.o.Wall()
	var readings []clockReading
	for _, m := range members {
		if !m.Voter {
			continue
		}
		voters++
		if s, sampled := c.clocks[m.ID]; sampled && clock.Since(s.taken) < clockSampleTimeout {
			readings = append(readings, clockReading{m.ID, s.offset(wall), s.uncertainty})
		} else if m.ID == c.o.Self {
			readings = append(readings, clockReading{node: m.ID})
		}
	}
	slices.SortFunc(readings, func(a, b clockReading) int { return cmp.Compare(a.node, b.node) })
	return judgeClock(readings, voters)
}

// AwaitClock is [Checker.Clock], but first probes the voters if it would not trust the clock. After a start it waits
// for their first answers, so that a request is not refused because they are late.
func (c *Checker) AwaitClock(ctx context.Context) ClockVerdict {
	ctx, cancel := context.WithTimeout(ctx, clockWaitTimeout)
	defer cancel()
	v := c.Clock()
	for !v.Trusted {
		var voters []string
		for _, m := range c.otherVoters() {
			voters = append(voters, m.ID)
		}
		c.probeNow(ctx, voters)
		v = c.Clock()
		if v.Trusted || v.Disagrees() || clock.Sleep(ctx, clockRetryInterval) != nil {
			break
		}
	}
	return v
}
