package link

import (
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// followerRouteTimeout is how long heartbeats are routed through a follower that answered before the leader did.
const followerRouteTimeout = 15 * time.Second

// setLeaderLocked records the leader, and routes heartbeats to it if possible.
func (w *Witness) setLeaderLocked(leader string) {
	if leader == "" {
		return
	}
	changed := w.leader != "" && w.leader != leader
	w.leader = leader
	for _, s := range w.sessions {
		switch {
		case !s.leadsTo(leader): // it may never have been dialed
		case s.isUp():
			if s != w.preferred {
				w.missed = 0 // it has not been sent a heartbeat yet
			}
			w.preferred = s
			w.viaFollowerSince = time.Time{}
		case changed:
			w.preferred = nil // the former leader may have vanished without closing its connection
			w.deferDialLocked(redialDelay)
		}
	}
}

// routeLocked returns the session for a heartbeat; nil means all of them.
func (w *Witness) routeLocked(h *Heartbeat, overdue bool) *session {
	if overdue && w.answered == w.answeredAtLastSend {
		w.missed++
		w.dialIfUnansweredLocked(h.needsLease())
	}
	w.answeredAtLastSend = w.answered
	// After a long interval the preferred session may have died unnoticed, and a primary has no time to find out.
	if overdue || w.preferred == nil || (w.idle && h.needsLease()) {
		return nil
	}
	switch {
	case w.preferred.node == w.leader || w.leader == "":
		w.viaFollowerSince = time.Time{}
	case w.viaFollowerSince.IsZero():
		w.viaFollowerSince = clock.Now()
	case clock.Now().Sub(w.viaFollowerSince) > followerRouteTimeout:
		w.viaFollowerSince = clock.Now()
		w.setLeaderLocked(w.leader)
	}
	return w.preferred
}

// needsLease reports whether a primary on the host may stop, or a vote may expire, unless the witness answers.
func (h *Heartbeat) needsLease() bool {
	for i := range h.Pairs {
		if r := &h.Pairs[i]; r.AskLease && r.Urgent {
			return true
		}
	}
	return h.Cluster != nil
}

// isIdle reports whether the heartbeat announces a long interval, and nothing on the host is urgent.
func (h *Heartbeat) isIdle() bool {
	for i := range h.Pairs {
		if h.Pairs[i].Urgent {
			return false
		}
	}
	return h.ReportInterval > 0 && h.Cluster == nil
}
