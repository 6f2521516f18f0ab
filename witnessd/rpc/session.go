package rpc

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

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

	heard       atomic.Int64 // uptime at the oldest heartbeat for which an answer is owed; 0: none is
	clientsWait atomic.Bool  // by its last heartbeat, or its promotion since
	patient     atomic.Bool  // that needed no lease, and it has had no news since

	mu      sync.Mutex
	waiting mail
	wake    func() // has the mail sent; nil: that is under way, has not begun, or is over

	// Of the sender.
	told   toldLast
	leader string        // as the agent was told last
	nodes  []ledger.Node // likewise
}

// mail is what waits for a session's sender, which makes messages of it: the leader's loop must not be kept waiting.
type mail struct {
	answers []answer
	nudge   bool
	welcome bool  // the nodes may have changed
	end     error // the first reason to end the session: a *pair.Refusal, or what has ended its receiver
}

func newSession(number uint64, agent arbiter.Agent) *session {
	return &session{number: number, agent: agent}
}

func (s *session) post(add func(*mail)) {
	s.mu.Lock()
	add(&s.waiting)
	wake := s.wake
	s.wake = nil
	s.mu.Unlock()
	if wake != nil {
		wake()
	}
}

// take is all that waits. If that is nothing, wake is called once when there is something.
func (s *session) take(wake func()) (m mail, some bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m, s.waiting = s.waiting, mail{}
	if some = len(m.answers) > 0 || m.nudge || m.welcome || m.end != nil; !some {
		s.wake = wake
	}
	return m, some
}

// hears takes note of an answer that says everything. A mirror may be a primary now, and waits for its first lease.
func (s *session) hears(m *witnessv1.Answer) {
	leased := func(p *witnessv1.PairAnswer) bool {
		return p.GetPrimary() == string(s.agent.Host) && p.GetRight() == witnessv1.Right_RIGHT_LEASED
	}
	if s.patient.Swap(false) && slices.ContainsFunc(m.GetPairs(), leased) {
		s.clientsWait.Store(true)
	}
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
	of       counts              // sessions by host
	newest   map[string]*session // by host
	next     uint64
	route    route         // nil: there is no leader, or it is being looked for
	moved    chan struct{} // closed when the route changes
	stopped  *pair.Refusal // why there are none any more; nil: there may be
}

func newSessions() *sessions {
	return &sessions{sessions: make(map[uint64]*session), newest: make(map[string]*session), moved: make(chan struct{})}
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
	a.sessions[s.number], a.newest[string(agent.Host)] = s, s
	return s, nil
}

func (a *sessions) dismiss(s *session) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.sessions, s.number)
	host := string(s.agent.Host)
	a.of.leave(host)
	if a.newest[host] == s {
		delete(a.newest, host)
	}
}

// rank says for whom what a host has sent can wait. An older session of the host is most likely dead.
func (a *sessions) rank(host string) rank {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch s := a.newest[host]; {
	case s == nil:
		return rankVouched
	case s.patient.Load():
		return rankPatient
	case s.clientsWait.Load():
		return rankClientsWait
	}
	return rankVouched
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
// counts what it hears only from agents that have heard it (rule R5).
func (a *sessions) move(r route, busy func() bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.route = r
	close(a.moved)
	a.moved = make(chan struct{})
	if r == nil {
		return
	}
	go nudge(slices.Collect(maps.Values(a.sessions)), a.moved, busy)
}

// Thousands of agents that all answer at once can cost a leader its leadership again, which has just begun. So only
// some are nudged at once, and all whose clients wait; the others one after the other, while answers are not late.
const (
	nudgedAtOnce = 100
	nudgeGap     = 2 * time.Millisecond
)

// clientsWait says that a primary's commits wait for the witness, or that it has no partner to get its next lease from.
func clientsWait(r *witnessv1.PairReport) bool {
	return r.GetRequest() == witnessv1.Request_REQUEST_EXPOSE || needsLease(r) && !r.GetHearsPartner()
}

// nudge asks for heartbeats until there is another route.
func nudge(all []*session, moved <-chan struct{}, busy func() bool) {
	all = slices.DeleteFunc(all, func(s *session) bool {
		first := s.clientsWait.Load()
		if first {
			s.Nudge()
		}
		return first
	})
	for i, s := range all {
		for wait := i >= nudgedAtOnce; wait; wait = busy() {
			select {
			case <-time.After(nudgeGap):
			case <-moved:
				return
			}
		}
		s.Nudge()
	}
}
