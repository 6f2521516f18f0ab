package link

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// An agent keeps two sessions: one with the leader, and one with another node as a reserve. It dials one node at a
// time until it has both. Whatever makes one agent dial usually makes all of them dial, and a handshake costs a node
// as much as many heartbeats. So an agent that has a session waits for a random time that grows with the report
// interval, and agents without one get through first.

const (
	// dialInterval is the time between dials of different nodes.
	dialInterval = 500 * time.Millisecond
	// handshakeWait replaces dialInterval when a node has accepted the connection but not responded, because other
	// agents may be queued ahead of this one. It doubles with each such node.
	handshakeWait = 4 * time.Second
	// redialDelay is the maximum delay before a lost session is replaced, excluding the spread.
	redialDelay = 3 * time.Second
	// spreadIntervals is the number of report intervals over which dials are spread, for about 100 handshakes per
	// second across the fleet.
	spreadIntervals = 6
	// probeDelay is how long after its start an agent may try the remaining nodes, so that a certificate which one of
	// them refuses is reported before that node is needed. Probes are spread over probeIntervals report intervals.
	probeDelay     = 30 * time.Second
	probeIntervals = 400
	// failureTimeout is how long a node counts as down after its session has failed.
	failureTimeout = time.Minute
)

var errElsewhere = errors.New("the node is reached at another address")

var errSpare = errors.New("two other sessions are enough")

// jitter returns a random duration between a quarter of d and d.
func jitter(d time.Duration) time.Duration { return d - rand.N(d*3/4+1) }

// scheduleWithLock runs f with mu held after a delay.
func (w *Witness) scheduleWithLock(delay time.Duration, f func()) *time.Timer {
	return time.AfterFunc(delay, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		f()
	})
}

func (w *Witness) startDialerLocked() {
	w.dialTimer = w.scheduleWithLock(dialInterval, w.dialIfNeededLocked)
	w.dialOneLocked()
	if w.options.ClusterNode {
		w.dialAllLocked() // a restarted agent has only the rest of a lease
	}
	w.scheduleWithLock(probeDelay, func() {
		w.scheduleWithLock(rand.N(probeDelay+probeIntervals*w.reportInterval), w.dialAllLocked)
	})
}

// dialIfNeededLocked dials the next node if a session is missing and the wait is over.
func (w *Witness) dialIfNeededLocked() {
	switch wait := w.noDialUntil.Sub(clock.Now()); {
	case w.hasBothSessionsLocked():
	case wait > 0 && w.connectedLocked():
		w.dialTimer.Reset(wait)
	case w.awaitsHandshakeLocked(), w.dialOneLocked():
		w.dialTimer.Reset(dialInterval)
	}
}

// deferDialLocked starts the delay before the next dial, unless it is already running.
func (w *Witness) deferDialLocked(delay time.Duration) {
	if clock.Now().Before(w.noDialUntil) {
		return
	}
	delay = jitter(delay + spreadIntervals*w.spreadIntervalLocked())
	w.noDialUntil = clock.Now().Add(delay)
	w.dialTimer.Reset(delay)
}

// spreadIntervalLocked returns the report interval by which this host's dials are delayed.
func (w *Witness) spreadIntervalLocked() time.Duration {
	if w.options.ClusterNode {
		return 0
	}
	return w.reportInterval
}

// awaitsHandshakeLocked reports whether a node has accepted a connection and may answer soon.
func (w *Witness) awaitsHandshakeLocked() bool {
	pending := 0
	latest := time.Time{}
	for _, s := range w.sessions {
		if s.paused == nil && !s.isUp() && !s.reached.IsZero() {
			pending++
			if s.reached.After(latest) {
				latest = s.reached
			}
		}
	}
	return pending > 0 && !w.options.ClusterNode && clock.Now().Sub(latest) < handshakeWait<<(pending-1)
}

// dialOneLocked resumes one paused session, and returns false if there is none. It picks among those that never
// failed or failed longest ago, preferring the leader's.
func (w *Witness) dialOneLocked() bool {
	resting := slices.Collect(maps.Values(w.sessions))
	resting = slices.DeleteFunc(resting, func(s *session) bool { return s.paused == nil })
	if len(resting) == 0 {
		return false
	}
	oldest := slices.MinFunc(resting, func(a, b *session) int { return a.failed.Compare(b.failed) }).failed
	resting = slices.DeleteFunc(resting, func(s *session) bool { return s.failed.After(oldest) })
	i := slices.IndexFunc(resting, func(s *session) bool { return s.leadsTo(w.leader) })
	if i < 0 {
		i = rand.N(len(resting))
	}
	resting[i].resumeLocked()
	return true
}

// handleFailure hands a session whose connection has failed or ended back to the dialer.
func (w *Witness) handleFailure(s *session) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s.failed = clock.Now()
	if !w.connectedLocked() {
		w.dialOneLocked() // and s retries with its own backoff
		w.dialTimer.Reset(dialInterval)
		return
	}
	s.pauseLocked()
	w.deferDialLocked(0)
}

// dialIfUnansweredLocked dials all nodes unless an answer arrives soon: the two in use may be cut off from the leader.
// A primary that needs a lease goes before the other hosts.
func (w *Witness) dialIfUnansweredLocked(needsLease bool) {
	delay := dialInterval + w.spreadIntervalLocked()
	if !needsLease {
		delay += spreadIntervals * w.reportInterval
	}
	answered := w.answered
	w.scheduleWithLock(jitter(delay), func() {
		if w.missed > 0 && w.answered == answered {
			w.redialSilentLocked()
			w.dialAllLocked()
		}
	})
	if needsLease {
		// In a large fleet that delay outlasts the lease, which matters if the witness can work without the nodes in use.
		w.scheduleWithLock(jitter(dialInterval), func() {
			if w.missed > 0 && w.answered == answered && w.hasUnusedMajorityLocked() {
				w.dialOneLocked()
			}
		})
	}
}

// hasUnusedMajorityLocked reports whether most nodes are neither in use nor known to be down.
func (w *Witness) hasUnusedMajorityLocked() bool {
	unused := 0
	for _, s := range w.sessions {
		if s.paused != nil && clock.Since(s.failed) > failureTimeout {
			unused++
		}
	}
	return unused > len(w.sessions)/2
}

// redialSilentLocked replaces one connection, unless another node can give this host a new one (rule R31). All
// connections of a machine that was paused or reverted may be dead without an error. One new connection since the last
// answer rules that out, so a witness that is busy or has no quorum is not dialed again and again.
func (w *Witness) redialSilentLocked() {
	var silent *session
	for _, s := range w.sessions {
		unused := s.paused != nil && s.failed.IsZero()
		renewed := s.paused == nil && !s.reached.IsZero() && s.answeredAtDial == w.answered
		if unused || renewed {
			return
		}
		if s.isUp() && (silent == nil || s == w.preferred) {
			silent = s
		}
	}
	if silent != nil {
		silent.pauseLocked()
		silent.resumeLocked()
	}
}

// leaderAndReserveLocked returns the two sessions to keep. Either is nil if missing.
func (w *Witness) leaderAndReserveLocked() (leader, reserve *session) {
	for _, s := range w.sessions {
		switch {
		case !s.isUp():
		case s.node == w.leader && w.leader != "" && !s.isOutdated():
			leader = s
		case reserve == nil || reserve.outside || (s == w.preferred && !s.outside):
			reserve = s
		}
	}
	return leader, reserve
}

// hasBothSessionsLocked reports whether the leader's session and a usable reserve are up.
func (w *Witness) hasBothSessionsLocked() bool {
	leader, reserve := w.leaderAndReserveLocked()
	return leader != nil && reserve != nil && !reserve.outside
}

// connectedLocked reports whether any session is up.
func (w *Witness) connectedLocked() bool {
	leader, reserve := w.leaderAndReserveLocked()
	return leader != nil || reserve != nil
}

// closeExtraSessionsLocked pauses all other sessions if the leader's and the reserve work.
func (w *Witness) closeExtraSessionsLocked() {
	leader, reserve := w.leaderAndReserveLocked()
	if !w.hasBothSessionsLocked() || w.missed > 0 {
		return
	}
	for _, s := range w.sessions {
		if s != leader && s != reserve {
			s.pauseLocked()
		}
	}
}

// dialAllLocked resumes all sessions.
func (w *Witness) dialAllLocked() {
	for _, s := range w.sessions {
		s.resumeLocked()
	}
}
