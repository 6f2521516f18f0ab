package agents

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/timing"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// session is one agent's stream on this node. Its receiver passes heartbeats to the leader, and responses wait in
// its outbox for the sending goroutine.
type session struct {
	number uint64
	agent  leader.Agent

	needsLease atomic.Bool // according to the latest heartbeat

	mu     sync.Mutex
	outbox outbox
	ready  chan struct{} // capacity 1: signals a non-empty outbox

	// Owned by the sending goroutine.
	leader string        // in the last Welcome
	nodes  []ledger.Node // likewise
}

// outbox holds a session's unsent responses. The sending goroutine converts them, to keep that work off the
// leader's loop.
type outbox struct {
	answers       []answer
	nudge         bool
	leaderChanged bool
	welcome       bool  // the nodes may have changed
	end           error // the first reason to end the session: a *pair.Refusal or the receiver's error
}

// answer comes either from the local term or, already converted, through a relay.
type answer struct {
	leader.Answer
	relayed *witnessv1.Answer
}

func (a answer) toMessage(host pair.HostID) *witnessv1.Answer {
	if a.relayed != nil {
		return a.relayed
	}
	return convert.FromAnswer(host, a.Answer)
}

func newSession(number uint64, agent leader.Agent) *session {
	return &session{number: number, agent: agent, ready: make(chan struct{}, 1)}
}

func (s *session) updateOutbox(add func(*outbox)) {
	s.mu.Lock()
	add(&s.outbox)
	s.mu.Unlock()
	signalReady(s.ready)
}

// takeOutbox empties the outbox and returns its contents.
func (s *session) takeOutbox() (m outbox) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m = s.outbox
	s.outbox = outbox{}
	return m
}

// queueAnswer queues an answer, or drops it if the outbox is full. The agent will send another heartbeat.
func (s *session) queueAnswer(a answer) {
	s.updateOutbox(func(m *outbox) {
		if len(m.answers) < limits.SessionQueue {
			m.answers = append(m.answers, a)
		}
	})
}

func (s *session) closeWith(why error) {
	s.updateOutbox(func(m *outbox) { m.end = cmp.Or(m.end, why) })
}

// Answer, Nudge and End implement leader.Sender.
func (s *session) Answer(a leader.Answer) { s.queueAnswer(answer{Answer: a}) }

func (s *session) Nudge() { s.updateOutbox(func(m *outbox) { m.nudge = true }) }

func (s *session) End(why *pair.Refusal) { s.closeWith(why) }

// sessionTable holds this node's sessions and their current route.
type sessionTable struct {
	mu       sync.Mutex
	sessions map[uint64]*session
	perHost  limits.Counter // sessions by host
	next     uint64
	route    route         // nil without a connection to a leader
	moved    chan struct{} // closed when the route changes
	stopped  *pair.Refusal // set once the node is stopping
}

func newSessionTable() *sessionTable {
	return &sessionTable{sessions: make(map[uint64]*session), moved: make(chan struct{})}
}

// addSession registers a new session, within the limits per node and per host.
func (a *sessionTable) addSession(agent leader.Agent) (*session, *pair.Refusal) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stopped != nil {
		return nil, a.stopped
	}
	if len(a.sessions) >= limits.SessionsPerNode {
		return nil, &pair.Refusal{Reason: leader.ReasonTooManySessions, Detail: "this node has too many sessions",
			Do: "use another node"}
	}
	if !a.perHost.Acquire(string(agent.Host), limits.SessionsPerHost) {
		return nil, &pair.Refusal{Reason: leader.ReasonTooManySessions,
			Detail: fmt.Sprintf("host %s has %d sessions on this node", agent.Host, limits.SessionsPerHost),
			Do:     "run only one agent per host"}
	}
	a.next++
	s := newSession(a.next, agent)
	a.sessions[s.number] = s
	return s, nil
}

func (a *sessionTable) removeSession(s *session) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.sessions, s.number)
	a.perHost.Release(string(s.agent.Host))
}

// closeAll ends all sessions, and refuses new ones.
func (a *sessionTable) closeAll(why *pair.Refusal) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stopped = why
	for _, s := range a.sessions {
		s.End(why)
	}
}

func (a *sessionTable) all() []*session {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Collect(maps.Values(a.sessions))
}

func (a *sessionTable) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.sessions)
}

func (a *sessionTable) currentRoute() route {
	now, _ := a.watchRoute()
	return now
}

// watchRoute returns the current route and a channel that is closed when it changes.
func (a *sessionTable) watchRoute() (route, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.route, a.moved
}

// setRoute switches to another route and requests a heartbeat from every agent: a new leader has no reports, and
// counts only those from agents that have seen its term (rule R5). Primaries that need a lease are notified
// immediately. The others are spread over a report interval, so that they do not delay those leases.
func (a *sessionTable) setRoute(r route) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.route = r
	close(a.moved)
	a.moved = make(chan struct{})
	if r == nil {
		return
	}
	for _, s := range a.sessions {
		notify := func() { s.updateOutbox(func(m *outbox) { m.leaderChanged = true }) }
		if s.needsLease.Load() {
			notify()
		} else {
			time.AfterFunc(rand.N(timing.ReportInterval(len(a.sessions))+1), notify)
		}
	}
}
