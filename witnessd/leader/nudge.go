package leader

import (
	"slices"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// nudgeHost requests a heartbeat on all sessions of a host.
func (t *Term) nudgeHost(id pair.HostID) {
	if h := t.hosts[id]; h != nil {
		for _, s := range h.sessions {
			s.out.Nudge()
		}
	}
}

// needsNudge reports whether a nudge would bring a host news of a pair any sooner. It would not if an answer to the
// host is pending, or if the host is unreachable: one that returns reports by itself.
func (t *Term) needsNudge(ps *pairState, id pair.HostID) bool {
	h := t.hosts[id]
	if h == nil || h == t.reporter || slices.ContainsFunc(h.sessions, func(s *session) bool { return s.unconfirmed > 0 }) {
		return false
	}
	_, _, reported := ps.watch.SeenOf(*ps.record, id, t.now)
	return !reported || ps.watch.Fresh(*ps.record, id, t.now)
}

// recordsNote reports whether an event is the commit of a note. A note leaves the revision as it is, so only a nudge
// makes an agent resend a request that was dropped while the note was pending.
func recordsNote(ev pair.Event) bool {
	applied, _ := ev.(pair.Applied)
	_, is := applied.Body.(pair.Note)
	return is
}
