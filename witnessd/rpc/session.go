package rpc

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/reporting"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// session is one agent's stream on this node. Its receiver sends heartbeats by the present route to the leader, which
// is this node itself or a relay; what comes back waits here for its sender.
type session struct {
	number uint64
	agent  arbiter.Agent

	needsLease atomic.Bool // by its latest heartbeat

	mu      sync.Mutex
	waiting mail
	ready   chan struct{} // has room for one: mail is waiting

	// Of the sender.
	leader string        // as the agent was told last
	nodes  []ledger.Node // likewise
}

// mail is what waits for a session's sender, which makes messages of it: the leader's loop must not be kept waiting.
type mail struct {
	answers       []answer
	nudge         bool
	leaderChanged bool
	welcome       bool  // the nodes may have changed
	end           error // the first reason to end the session: a *pair.Refusal, or what has ended its receiver
}

// answer is one of this node's own term, or one that the leader has sent through a relay.
type answer struct {
	arbiter.Answer
	relayed *witnessv1.Answer
}

func (a answer) message(host pair.HostID) *witnessv1.Answer {
	if a.relayed != nil {
		return a.relayed
	}
	return fromAnswer(host, a.Answer)
}

func newSession(number uint64, agent arbiter.Agent) *session {
	return &session{number: number, agent: agent, ready: make(chan struct{}, 1)}
}

func (s *session) post(add func(*mail)) {
	s.mu.Lock()
	add(&s.waiting)
	s.mu.Unlock()
	ring(s.ready)
}

// take returns all mail that waits.
func (s *session) take() (m mail) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m, s.waiting = s.waiting, mail{}
	return m
}

// answer drops what finds no room: an agent that does not read will ask again when it does.
func (s *session) answer(a answer) {
	s.post(func(m *mail) {
		if len(m.answers) < sessionRoom {
			m.answers = append(m.answers, a)
		}
	})
}

func (s *session) end(why error) { s.post(func(m *mail) { m.end = cmp.Or(m.end, why) }) }

// Answer, Nudge and End make it an arbiter.Sender.
func (s *session) Answer(a arbiter.Answer) { s.answer(answer{Answer: a}) }
func (s *session) Nudge()                  { s.post(func(m *mail) { m.nudge = true }) }
func (s *session) End(why *pair.Refusal)   { s.end(why) }

// sessions is all sessions of this node, and where they are heard now.
type sessions struct {
	mu       sync.Mutex
	sessions map[uint64]*session
	of       counts // sessions by host
	next     uint64
	route    route         // nil: there is no leader, or it is being looked for
	moved    chan struct{} // closed when the route changes
	stopped  *pair.Refusal // why there are none any more; nil: there may be
}

func newSessions() *sessions {
	return &sessions{sessions: make(map[uint64]*session), moved: make(chan struct{})}
}

// admit takes a session in, if there is room.
func (a *sessions) admit(agent arbiter.Agent) (*session, *pair.Refusal) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stopped != nil {
		return nil, a.stopped
	}
	if len(a.sessions) >= maxSessions {
		return nil, &pair.Refusal{Reason: arbiter.ReasonTooManySessions, Detail: "this node has too many sessions",
			Do: "use another node"}
	}
	if !a.of.enter(string(agent.Host), maxOfHost) {
		return nil, &pair.Refusal{Reason: arbiter.ReasonTooManySessions,
			Detail: fmt.Sprintf("host %s has %d sessions on this node", agent.Host, maxOfHost), Do: "run one agent"}
	}
	a.next++
	s := newSession(a.next, agent)
	a.sessions[s.number] = s
	return s, nil
}

func (a *sessions) dismiss(s *session) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.sessions, s.number)
	a.of.leave(string(s.agent.Host))
}

// stop ends all sessions, and refuses new ones.
func (a *sessions) stop(why *pair.Refusal) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stopped = why
	for _, s := range a.sessions {
		s.End(why)
	}
}

func (a *sessions) all() []*session {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Collect(maps.Values(a.sessions))
}

func (a *sessions) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.sessions)
}

func (a *sessions) current() route {
	now, _ := a.watch()
	return now
}

// watch is the present route, and a channel that is closed when there is another one, or none.
func (a *sessions) watch() (route, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.route, a.moved
}

// move makes another route the present one. All agents are asked for a heartbeat: the new leader knows nothing yet, and
// counts what it hears only from agents that have heard it (rule R5). Primaries that need a lease are asked at once,
// and the others at the usual rate of reports, or their messages would delay those leases.
func (a *sessions) move(r route) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.route = r
	close(a.moved)
	a.moved = make(chan struct{})
	if r == nil {
		return
	}
	for _, s := range a.sessions {
		notify := func() { s.post(func(m *mail) { m.leaderChanged = true }) }
		if s.needsLease.Load() {
			notify()
		} else {
			time.AfterFunc(rand.N(reporting.Interval(len(a.sessions))+1), notify)
		}
	}
}
