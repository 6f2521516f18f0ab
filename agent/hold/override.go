package hold

import "fmt"

// Rule R18, break glass: with the witness gone, an operator's word that the partner is off takes the place of the two
// missing votes. The host starts an epoch of its own, so the partner and the witness, whenever they hear of it, treat
// it like any later epoch.

// overrideEpochs is how far an override raises the epoch. It must pass every epoch that the witness may have begun
// unheard, also one that an operator has adopted after a restore.
const overrideEpochs = 1_000_000

// overridden reports whether this host serves on an operator's word, which the witness has not recorded yet.
func (s *State) overridden() bool { return s.File.Override && s.primary() }

// OverrideRefusal says why the host may not be made to serve alone, and what to do; empty: it may.
func (s *State) OverrideRefusal(now Instant) string {
	partner := s.File.Peer.Host
	switch {
	case !s.Known || s.File.Epoch == 0:
		return "the instance is in no pair that has begun, so the agent does not keep it from serving"
	case s.overridden():
		return ""
	case s.File.Duplicate:
		return DuplicateMessage
	case s.hearsWitness(now) || now < s.claim.blocked:
		return "the witness answers; use witnessctl pair explain, and witnessctl pair failover if it is needed"
	case s.partnerMet && now.Sub(s.partnerSeen) <= s.File.Longest:
		return fmt.Sprintf("the agent of %s answers, so that host is not off; switch it off first", partner)
	case now.Sub(s.Started) <= s.File.Longest || !s.engineOK:
		return "the agent has only just started, and cannot know yet who answers; try again in a few seconds"
	case s.File.Primary != s.Self && !s.engine.Promotable:
		return "this host's copy cannot be promoted: " + s.engine.NotPromotable
	}
	return ""
}

// override starts the host's own epoch.
func (s *State) override(now Instant, o *out) {
	if s.overridden() || s.OverrideRefusal(now) != "" {
		return
	}
	step := Epoch(overrideEpochs)
	if s.Self > s.File.Peer.Host {
		step *= 2 // if both hosts were overridden, their epochs must differ, so that one gives way at first contact
	}
	s.newEpoch(s.File.Epoch+step, s.Self, s.File.Peer.Host, true, now, o)
	s.stopped = false
	// A witness that has only just lost the partner may overrule this. Nothing is acknowledged until it no longer would.
	s.promise = max(s.promise, now.Add(s.File.Longest))
	o.note(true, "break glass: serving alone on an operator's word that %s is off; keep it off until the witness "+
		"has recorded this", s.File.Peer.Host)
}

// outlivesOverride reports whether this host leaves the partner's override to the witness. It is serving with the
// witness's consent, so the operator's word was wrong, or is weeks old, and stepping down would lose the newer data.
func (s *State) outlivesOverride(says Says, now Instant) bool {
	return says.Override && s.allowed && !s.overridden() && s.hearsWitness(now)
}
