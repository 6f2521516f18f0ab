package rpc

import (
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/witnessd/arbiter"
)

// lateness is how late this node's sessions are answered. A new session costs as much as dozens of heartbeats, so
// newcomers wait while those who are in are answered late: leases end when it takes a second.
type lateness struct {
	mean atomic.Int64 // of the last answers
	last atomic.Int64 // uptime at the last one
	held atomic.Int64 // how long the last host was at the turnstile, before all that
	owed atomic.Int64 // uptime at the first heartbeat after it; 0: none has come
}

const (
	// lateAnswers is how late answers are on the average when newcomers have to wait.
	lateAnswers = 150 * time.Millisecond
	// lateFor is for how long that is believed without an answer.
	lateFor = 250 * time.Millisecond
	// stalledFor is for how long no answer at all counts as late. After that it is not for want of a processor.
	stalledFor = 3 * time.Second
)

// asked counts a heartbeat that is on its way to the leader.
func (l *lateness) asked(now time.Duration) { l.owed.CompareAndSwap(0, int64(now)) }

// answered counts an answer to a heartbeat that was heard then; 0: there was another answer to it. Of two that come at
// once one may be left out.
func (l *lateness) answered(heard, now time.Duration) {
	l.owed.Store(0)
	if heard == 0 {
		return
	}
	mean := l.mean.Load()
	l.mean.Store(mean + (int64(now-heard)-mean)/32)
	l.last.Store(int64(now))
}

func (l *lateness) by(now time.Duration) (late time.Duration) {
	if owed := time.Duration(l.owed.Load()); owed != 0 && now-owed < stalledFor {
		late = now - owed
	}
	if now-time.Duration(l.last.Load()) < lateFor {
		late = max(late, time.Duration(l.mean.Load()))
	}
	return late
}

// lateBy is how late a crowd is served; 0: in time. Few hosts never come as a crowd.
func (s *Server) lateBy() time.Duration {
	late := s.late.by(s.uptime())
	if s.turnstile.jammed.Load() {
		late = max(late, lateAnswers, time.Duration(s.late.held.Load()))
	}
	if !s.Crowded() || late < lateAnswers {
		return 0
	}
	return late
}

// busy says whether screens and nudges have to wait.
func (s *Server) busy() bool { return s.lateBy() > 0 }

// Crowded says whether there are so many hosts that they are heard more seldom.
func (s *Server) Crowded() bool { return s.slower() > 0 }

// slower is what the leader says in its answers, as far as the number of pairs tells.
func (s *Server) slower() int { return arbiter.Slower(2 * s.ledger.Count()) }
