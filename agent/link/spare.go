package link

import (
	"errors"
	"math/rand/v2"
	"time"
)

// An agent that knows who leads keeps two sessions: with the leader, so that no other node has to pass its heartbeats
// on, and with one more as a reserve. The others rest: thousands of agents with a session everywhere would cost each
// node as much as if it were alone. Where hosts are that many, each takes its time with the second one (crowd.go).

// These times are for few hosts; takeTime and endure make those of a crowd from them.
const (
	// wakeTime is within which time the others are called when one of the two is lost. The second one carries the
	// heartbeats meanwhile, and not all agents of a witness come at the same instant.
	wakeTime = 3 * time.Second
	// leadTime is the same when a node comes to lead whose session rests. The others pass heartbeats on to it, and a
	// leader whose term has just begun has enough to do.
	leadTime = 15 * time.Second
	// strayTime is for how long heartbeats go by another node than the leader because that one answered sooner.
	strayTime = 15 * time.Second
	// unanswered is how many heartbeats in a row must be without an answer before others are opened. They are within
	// silentTime: it may be the leader that is late, and then all agents notice.
	unanswered = 2
	silentTime = 500 * time.Millisecond
	// slowShare is which part of the heartbeats goes by all sessions while answers come, but late: another way may be
	// faster, but mostly the witness has too much to do, and asking twice gives it more.
	slowShare = 4
)

var errSpare = errors.New("two other sessions are enough")

// led takes note of who leads, and turns to that node. Called with mu held.
func (w *Witness) led(leader string) {
	if leader == "" {
		return
	}
	w.leader = leader
	for _, s := range w.sessions {
		switch {
		case !s.with(leader): // it may never have been called
		case s.up():
			if s != w.preferred {
				w.missed = 0 // it has not been asked
			}
			w.preferred, w.strayed = s, time.Time{}
		case s.resting == nil:
		case w.slower > 0:
			w.takeTime()
		default:
			w.wakeWithin(leadTime)
		}
	}
}

// two are the sessions that are enough; nil: one of them is missing. Called with mu held.
func (w *Witness) two() (leader, reserve *session) {
	for _, s := range w.sessions {
		switch {
		case !s.up():
		case s.node == w.leader && w.leader != "":
			leader = s
		case reserve == nil || reserve.outside || s == w.preferred && !s.outside:
			reserve = s
		}
	}
	return leader, reserve
}

// complete says whether there are those two. Called with mu held.
func (w *Witness) complete() bool {
	leader, reserve := w.two()
	return leader != nil && reserve != nil && !reserve.outside
}

// connected says whether a session is up. Called with mu held.
func (w *Witness) connected() bool {
	leader, reserve := w.two()
	return leader != nil || reserve != nil
}

// spare lets all sessions rest but those two, if they are good for anything. Called with mu held.
func (w *Witness) spare() {
	leader, reserve := w.two()
	if !w.complete() || w.missed >= unanswered {
		return
	}
	for _, s := range w.sessions {
		if s != leader && s != reserve {
			s.rest()
		}
	}
}

// wake has all sessions tried again. Called with mu held.
func (w *Witness) wake() {
	for _, s := range w.sessions {
		s.wake()
	}
}

// wakeWithin is wake after a while, if one of the two is still missing.
func (w *Witness) wakeWithin(while time.Duration) {
	time.AfterFunc(rand.N(while), func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if !w.complete() {
			w.wake()
		}
	})
}

// wakeIfSilent is wake, if there is no answer yet.
func (w *Witness) wakeIfSilent() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.missed >= unanswered {
		w.wake()
	}
}

// turn prefers another session that is up, if there is one. Called with mu held.
func (w *Witness) turn() {
	for _, s := range w.sessions {
		if s.up() && s != w.preferred {
			w.preferred = s
			return
		}
	}
}

// rests returns what is closed when a session that rests is to be tried again; nil: it does not rest.
func (s *session) rests() <-chan struct{} {
	s.witness.mu.Lock()
	defer s.witness.mu.Unlock()
	return s.resting
}

// route is the session that heartbeats go by; nil: all. Called with mu held.
func (w *Witness) route(everywhere bool) *session {
	heard := w.answered > w.known
	w.known = w.answered
	twice := w.slower == 0 || w.needsLease // thousands that asked twice would keep the answers late for good
	switch {
	case everywhere && heard:
		everywhere = w.slow%slowShare == 0 && twice
		w.slow++
	case everywhere:
		switch w.missed++; {
		case w.missed < unanswered:
			everywhere = twice
		case w.slower > 0:
			w.endure()
			w.turn() // by one after the other
			everywhere = false
		case w.missed == unanswered:
			time.AfterFunc(rand.N(silentTime), w.wakeIfSilent)
		}
	}
	p := w.preferred
	if p == nil || everywhere {
		return nil
	}
	if p.node == w.leader || w.leader == "" {
		w.strayed = time.Time{}
		return p
	}
	if w.strayed.IsZero() {
		w.strayed = now()
	}
	if now().Sub(w.strayed) > strayTime {
		w.strayed = now()
		w.led(w.leader)
	}
	return w.preferred
}
