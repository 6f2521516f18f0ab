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

// takeOverride takes the operator's word. The override begins only when the witness, wherever it is, no longer counts
// the partner's last report as fresh: it would otherwise take the word for wrong, and overrule it.
func (s *State) takeOverride(now Instant) {
	if !s.overridden() && s.overrideAt == 0 && s.OverrideRefusal(now) == "" {
		s.overrideAt = now.Add(s.File.Longest + s.File.Timing.Heartbeat)
	}
}

// OverridePending reports whether an operator's word was taken and the override has yet to begin.
func (s *State) OverridePending() bool { return s.overrideAt != 0 }

// beginOverride starts the host's own epoch when it is due, unless the witness or the partner has answered meanwhile.
func (s *State) beginOverride(now Instant, o *out) {
	if s.overrideAt == 0 {
		return
	}
	if why := s.OverrideRefusal(now); why != "" {
		s.overrideAt = 0
		o.note(true, "break glass canceled: %s", why)
		return
	}
	if now < s.overrideAt {
		return
	}
	s.overrideAt = 0
	step := Epoch(overrideEpochs)
	if s.Self > s.File.Peer.Host {
		step *= 2 // if both hosts were overridden, their epochs must differ, so that one gives way at first contact
	}
	s.newEpoch(s.File.Epoch+step, s.Self, s.File.Peer.Host, true, now, o)
	s.stopped = false
	o.note(true, "break glass: serving alone on an operator's word that %s is off; keep it off until the witness "+
		"has recorded this", s.File.Peer.Host)
}

// waitsForWitness reports whether this host ignores the partner's later epoch until the witness speaks.
func (s *State) waitsForWitness(says Says, now Instant) bool {
	if s.overridden() {
		// The witness's confirmation of the override. From the partner it comes without a right, and would fence the host.
		return says.Primary == s.Self
	}
	// This host serves with the witness's consent, so the word behind the partner's override was wrong, or is weeks old,
	// and stepping down would lose the newer data.
	return says.Override && s.allowed && s.hearsWitness(now)
}
