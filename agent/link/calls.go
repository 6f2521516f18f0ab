package link

import (
	"context"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"time"
)

// An agent that has no session calls one node after the other. When thousands of agents come at once, each has a lease
// after one handshake, and the second ones stand behind all first ones. The others rest; see spare.go.

const (
	// callTime is after which time another node is called too, if the one that was called cannot be reached.
	callTime = 500 * time.Millisecond
	// queueTime is the same for one that can: others may be before this agent, or it hangs.
	queueTime = 4 * time.Second
	// calmTime takes its place while no client depends on the witness, or up to twice as much: 10,000 agents are
	// through by then.
	calmTime = 25 * time.Second
	// lookTime is within which time an agent has called each node once: one that does not take its certificate, or the
	// other way round, is to be told of before it is needed. Where hosts are many it is far longer: they have
	// just come, and their handshakes would take the witness more than their heartbeats.
	lookTime = time.Minute
)

// callMore calls further nodes until two sessions are enough. Called with mu held.
func (w *Witness) callMore() {
	switch {
	case w.complete():
	case w.enough():
		w.calls.Reset(w.content.Sub(now()))
	case w.givesWay():
		w.calls.Reset(wakeTime + w.share(w.unhurried(wakeTime)))
	case w.queues(), w.callOne():
		w.calls.Reset(callTime)
	}
}

// start calls the first node, and looks at the others later. Called with mu held.
func (w *Witness) start() {
	w.calls = time.AfterFunc(callTime, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.callMore()
	})
	w.callOne()
	time.AfterFunc(lookTime/2, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		time.AfterFunc(rand.N(w.unhurried(w.unhurried(lookTime))-lookTime/2), w.look)
	})
}

// look calls the nodes that rest: of many hosts each one that was never reached, and the next one later.
func (w *Witness) look() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.slower == 0 {
		w.wake()
		return
	}
	for _, s := range w.sessions {
		if s.resting != nil && s.node == "" {
			s.wake()
			time.AfterFunc(rand.N(w.unhurried(lookTime)), w.look)
			return
		}
	}
}

// queues says whether a node that was called is there and may answer soon. The more of them have not answered, the
// longer the agent waits before it stands in one more queue. Called with mu held.
func (w *Witness) queues() bool {
	called, last := 0, time.Time{}
	for _, s := range w.sessions {
		if s.resting == nil && !s.up() && !s.reached.IsZero() {
			called++
			if s.reached.After(last) {
				last = s.reached
			}
		}
	}
	wait := queueTime
	if few := w.answered > 0 && w.slower == 0; w.calm && !few {
		wait = calmTime + w.share(calmTime)
	}
	return called > 0 && now().Sub(last) < wait<<(called-1)
}

// reaches opens the session's sockets, and notes that somebody is there.
func (s *session) reaches(ctx context.Context, address string) (net.Conn, error) {
	conn, err := s.witness.options.Dial(ctx, address)
	if err == nil {
		s.witness.mu.Lock()
		s.reached = now()
		s.witness.mu.Unlock()
	}
	return conn, err
}

// callOne has one of the sessions that rest tried: of those that have not failed, or longest ago, that with the leader
// if it is known; false: none rests. Called with mu held.
func (w *Witness) callOne() bool {
	resting := slices.Collect(maps.Values(w.sessions))
	resting = slices.DeleteFunc(resting, func(s *session) bool { return s.resting == nil })
	if len(resting) == 0 {
		return false
	}
	oldest := slices.MinFunc(resting, func(a, b *session) int { return a.failed.Compare(b.failed) }).failed
	resting = slices.DeleteFunc(resting, func(s *session) bool { return s.failed.After(oldest) })
	i := slices.IndexFunc(resting, func(s *session) bool { return s.with(w.leader) })
	if i < 0 {
		i = rand.N(len(resting))
	}
	resting[i].wake()
	return true
}

// failed calls another node at once after a call that has come to nothing or to its end, if there is no session. If
// there is one, an agent of a crowd does not try again soon: a node that comes back would have all of them at once.
func (w *Witness) failed(s *session) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s.failed = now()
	switch {
	case !w.connected():
		w.callOne()
		w.calls.Reset(callTime)
	case w.slower > 0:
		s.rest()
		w.takeTime()
	}
}

// with says whether the session is one with this node, as far as is known. Called with Witness.mu held.
func (s *session) with(node string) bool {
	if node == "" || s.node != "" {
		return node != "" && s.node == node
	}
	for _, other := range s.witness.sessions {
		for _, n := range other.nodes {
			if n.GetId() == node && n.GetApiAddress() == s.endpoint {
				return true
			}
		}
	}
	return false
}

// wake has the session tried again. Called with Witness.mu held.
func (s *session) wake() {
	if s.resting != nil {
		close(s.resting)
		s.resting = nil
	}
}

// rest ends the session until it is wanted again. Called with Witness.mu held.
func (s *session) rest() {
	if s.resting == nil {
		s.witness.retire(s)
		s.resting = make(chan struct{})
		s.end(errSpare)
	}
}
