package lease_test

import (
	"testing"

	"github.com/witnessd/witnessd/agent/lease"
)

// sessionTest is a primary with one session.
type sessionTest struct {
	*agent
	withholder lease.SessionWithholder
	last       lease.SessionDecision
}

// check delivers the next health check, and reports whether the session is withheld afterwards.
func (s *sessionTest) check(changes ...func(*lease.Observation)) bool {
	s.now = s.now.Add(200 * ms)
	s.observeEngine(changes...)
	return s.decide()
}

func (s *sessionTest) decide() bool {
	if d := s.withholder.Decide(&s.s, s.now); d.Changed {
		s.last = d
	}
	return len(s.last.Withheld) > 0
}

func commitWaits(e *lease.Observation) {
	e.Position += 10
	e.Waiting = []lease.Waiter{{Port: 40000, Logged: true}}
}

func waitEnds(e *lease.Observation) { e.Waiting = nil }

// stalledSession returns a session that is withheld.
func stalledSession(t *testing.T) *sessionTest {
	t.Helper()
	s := &sessionTest{agent: leasedPrimary(t)}
	s.decide()
	if s.check(commitWaits) || !s.check() {
		t.Fatal("a waiting session is not withheld at its second health check")
	}
	return s
}

func TestHealthyMirrorWithholdsNoSession(t *testing.T) {
	s := &sessionTest{agent: leasedPrimary(t)}
	for range 10 {
		if s.check(mirrorAttached, commitWaits) { // Every check sees a commit in flight.
			t.Fatal("withheld")
		}
	}
}

// TestSessionBehindLock: the mirror confirms the commit that held the lock, but not the one that waited for it.
func TestSessionBehindLock(t *testing.T) {
	s := &sessionTest{agent: leasedPrimary(t)}
	s.decide()
	s.check(commitWaits, func(e *lease.Observation) { e.Waiting[0].Logged = false })
	s.check()
	first := s.engine.Position
	s.check(commitWaits)
	if !s.check(waitEnds, func(e *lease.Observation) { e.MirrorFlushed = first }) || s.check(mirrorAttached) {
		t.Error("the session is not withheld exactly until the mirror has its own commit")
	}
}

func TestWithheldSessionEnds(t *testing.T) {
	confirmsOnlyFirst := func(e *lease.Observation) { mirrorAttached(e); commitWaits(e) }
	canceled := func(e *lease.Observation) { waitEnds(e); e.CanceledWaits = true }
	for name, c := range map[string]struct {
		then                func(s *sessionTest) bool
		withheld, discarded bool
	}{
		"the mirror confirms":  {then: func(s *sessionTest) bool { return s.check(mirrorAttached, waitEnds) }},
		"the wait is canceled": {then: func(s *sessionTest) bool { return s.check(waitEnds) }, withheld: true},
		"the mirror is lost":   {then: func(s *sessionTest) bool { return s.check(mirrorDetached, waitEnds) }, withheld: true},
		"a later commit waits": {withheld: true, then: func(s *sessionTest) bool {
			s.check(confirmsOnlyFirst)
			return s.check(waitEnds)
		}},
		"a later commit is canceled unseen": {withheld: true, then: func(s *sessionTest) bool {
			return s.check(confirmsOnlyFirst, canceled)
		}},
		"the pair is exposed": {then: func(s *sessionTest) bool {
			for range 11 { // the mirror timeout
				s.check(mirrorDetached)
			}
			s.witnessResponds(withSoleRight, nextRevision)
			return s.decide()
		}},
		"a strict pair is exposed": {withheld: true, then: func(s *sessionTest) bool {
			s.check(mirrorDetached, waitEnds)
			s.witnessResponds(withSoleRight, nextRevision, func(r *lease.WitnessResponse) { r.Strict = true })
			return s.decide()
		}},
		"the database restarts": {discarded: true, then: func(s *sessionTest) bool {
			return s.check(mirrorAttached, waitEnds, func(e *lease.Observation) { e.Run = "another" })
		}},
		"another host is promoted": {discarded: true, then: func(s *sessionTest) bool {
			s.witnessResponds(newEpoch("b"))
			return s.decide()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := stalledSession(t)
			if withheld := c.then(s); withheld != c.withheld || s.last.Discard != c.discarded {
				t.Errorf("the decision is %+v; want withheld %t, discarded %t", s.last, c.withheld, c.discarded)
			}
		})
	}
}
