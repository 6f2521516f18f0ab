package timing

import "time"

// ReportPolicy is the timing of one pair.
type ReportPolicy struct{ Heartbeat, Lease, Guard time.Duration }

// Unpaired returns the policy of a host that is in no pair.
func Unpaired() ReportPolicy {
	return ReportPolicy{Heartbeat: 500 * time.Millisecond, Lease: 2 * time.Second}
}

// Cadence is how often a host must report in its present state.
type Cadence struct {
	Interval time.Duration // between two reports
	// Relaxed is set if Interval is too long to keep a witness lease. The host then announces Interval in its
	// reports.
	Relaxed bool

	retryDelay, maxRetryDelay time.Duration // while a report is unanswered
}

// Cadence returns what one pair needs, given the leader's interval. An urgent host reports three times in a lease, so
// two lost messages in a row stop no primary.
func (p ReportPolicy) Cadence(interval time.Duration, urgent bool) Cadence {
	third := (p.Lease - p.Guard) / 3
	// A primary notices a lost mirror after two heartbeats, and must then have two more left to get a witness lease.
	// Below one second, that is too little time for a witness that is busy with a large fleet.
	if urgent || p.Lease < max(4*p.Heartbeat+p.Guard, time.Second) {
		interval = min(interval, third)
	}
	return Cadence{
		Interval: max(p.Heartbeat, interval), Relaxed: interval > third,
		// A little less than a third, so that the answer to the last try arrives in time.
		retryDelay: max(p.Heartbeat, third*9/10, interval*9/10), maxRetryDelay: p.Lease,
	}
}

// Merge returns the cadence that satisfies two pairs of one host. The zero value of c demands nothing.
func (c Cadence) Merge(other Cadence) Cadence {
	if c == (Cadence{}) {
		return other
	}
	return Cadence{
		Interval: min(c.Interval, other.Interval), Relaxed: c.Relaxed || other.Relaxed,
		retryDelay: min(c.retryDelay, other.retryDelay), maxRetryDelay: min(c.maxRetryDelay, other.maxRetryDelay),
	}
}

// Schedule tracks the reports of one agent. T is an instant on the agent's clock, in nanoseconds.
type Schedule[T ~int64] struct {
	lastSent T
	cadence  Cadence       // at lastSent
	delay    time.Duration // from lastSent to the next report, with jitter

	waiting      bool // for an answer
	waitingSince T
}

// Next returns when the next report is due, which may be in the past.
func (s *Schedule[T]) Next(c Cadence) T {
	switch {
	case s.turnsUrgent(c):
		return s.lastSent
	case s.waiting:
		// Back off: a witness that is late would be later still if all hosts kept asking.
		backoff := min(time.Duration(s.lastSent-s.waitingSince), c.maxRetryDelay)
		return s.lastSent + T(max(min(c.retryDelay, s.cadence.retryDelay), backoff))
	}
	return s.lastSent + T(min(s.delay, c.Interval))
}

// Send records a report. It returns the interval to announce in it, and whether an earlier report's answer is overdue.
// jitter is a random number in [0, 1); it spreads out hosts that one event has made report together.
func (s *Schedule[T]) Send(now T, c Cadence, jitter float64) (announce time.Duration, overdue bool) {
	overdue = s.waiting && time.Duration(now-s.waitingSince) >= c.retryDelay
	if !s.waiting || s.turnsUrgent(c) { // a primary has no time for the backoff of its relaxed reports
		s.waiting = true
		s.waitingSince = now
	}
	s.lastSent = now
	s.cadence = c
	s.delay = c.Interval
	if c.Relaxed {
		announce = c.Interval
		s.delay -= time.Duration(jitter * float64(c.Interval) / 10)
	}
	return announce, overdue
}

func (s *Schedule[T]) turnsUrgent(c Cadence) bool {
	return s.cadence.Relaxed && c.Interval < s.cadence.Interval
}

// Answered records the answer to the report that was sent at the given instant.
func (s *Schedule[T]) Answered(sent T) {
	if s.waiting && sent >= s.waitingSince {
		s.waiting = sent < s.lastSent
		s.waitingSince = s.lastSent
	}
}

// Relaxed reports whether the latest report announced a long interval. Any change must then be reported at once.
func (s *Schedule[T]) Relaxed() bool { return s.cadence.Relaxed }
