package lease

import "github.com/witnessd/witnessd/internal/protocol"

// Rule R17: a right belongs to one incarnation of a host, which is one boot of one machine. A copy of a host's disk has
// the host's name, certificate and epoch file, so nothing else tells the two machines apart.

// RefusedDuplicate is the answer of the witness, or of the partner, to an incarnation that is not the incumbent.
const RefusedDuplicate = "DUPLICATE_HOST"

// DuplicateMessage explains why a duplicate does nothing.
const DuplicateMessage = "another machine was running as this host first, so this one is a copy: its database " +
	"stays stopped. Switch this machine off, or see \"Copies of a host\" in docs/reference/fencing.md " +
	"to let it replace the other"

// claim tracks whether this host's incarnation is accepted.
type claim struct {
	// established is set once the witness has accepted this incarnation, or it has had a right to serve.
	established bool
	refusedAt   Instant // first refusal since the last acceptance; 0: none
	blocked     Instant // until when the witness's refusal overrules a partner's lease; 0: not blocked

	challenge uint64 // the witness's latest challenge, echoed in the next report
}

// sameIncarnation is also true if either is unknown.
func sameIncarnation(a, b string) bool { return a == b || a == "" || b == "" }

// acceptedByWitness notes that the witness has answered this incarnation.
func (s *State) acceptedByWitness(e WitnessResponse) {
	s.claim.established = true
	s.claim.refusedAt = 0
	s.claim.blocked = 0
	s.peer.named = e.PartnerIncarnation
	s.peer.namedAt = e.Sent
	s.claim.challenge = e.Challenge
}

// handleContested handles the witness's refusal of this incarnation.
func (s *State) handleContested(e Contested, now Instant, o *out) {
	if !s.Known || e.Sent < s.termSent {
		return // a later request was accepted
	}
	if !s.claim.established {
		s.claim.blocked = now.Add(s.File.Longest)
	}
	s.checkIfCopy(e, now, o)
}

// refusedByPartner handles the partner's refusal of this incarnation. The witness sees both hosts, so its
// acceptance takes precedence.
func (s *State) refusedByPartner(e PartnerResponse, now Instant, o *out) {
	if !s.witnessReachable(now) {
		s.checkIfCopy(Contested{Sent: e.Sent, IncumbentAge: e.Message.IncumbentAge}, now, o)
	}
}

// checkIfCopy distinguishes a copy from a quick reboot. After a reboot, the incumbent is this machine's own
// previous boot: its messages may still arrive, but it can no longer answer. An incumbent that answers after the
// first refusal must be another machine. The result is saved, because the copy's data grows stale, and the copy
// must not take over when the original reboots next month.
func (s *State) checkIfCopy(e Contested, now Instant, o *out) {
	if s.claim.refusedAt == 0 {
		s.claim.refusedAt = now
		o.note(true, "another boot of this host reported a moment ago; waiting to see whether it is still running")
	}
	if s.File.Duplicate || !e.ProvesCopy(s.claim.refusedAt) {
		return
	}
	s.File.Duplicate = true
	s.epoch.release = release{}
	s.epoch.request = protocol.RequestNone
	s.saveFile(o)
	o.note(true, "%s", DuplicateMessage)
}

// ProvesCopy reports whether the incumbent has run after an instant at which this machine was running too.
func (e Contested) ProvesCopy(since Instant) bool {
	alive := e.Sent.Add(-e.IncumbentAge - e.IncumbentAge/50) // at the earliest: clock rates differ by 1 % each way
	return e.IncumbentAge > 0 && alive > since
}

// incarnationAccepted reports whether the witness or the partner has accepted this incarnation as the host.
func (s *State) incarnationAccepted() bool {
	if s.IsReplica() {
		return s.witnessAnswered // the primary checks only its mirror's incarnation
	}
	return s.Incarnation == "" || s.claim.established || s.peer.met
}

// expireRefusal clears a refusal that the witness has not repeated in time.
func (s *State) expireRefusal(now Instant) {
	if now >= s.claim.blocked {
		s.claim.blocked = 0
	}
}

// acceptedByPartner ends a refusal, unless the witness upholds it.
func (s *State) acceptedByPartner() {
	if s.claim.blocked == 0 {
		s.claim.refusedAt = 0
	}
}

func (s *State) witnessReachable(now Instant) bool {
	return s.termSent != 0 && now.Sub(s.termSent) <= s.File.Longest+s.reportInterval
}

// recentPartner returns the partner's incarnation to which this host may have a promise outstanding, or "".
func (s *State) recentPartner(now Instant) string {
	if now.Sub(s.peer.recentAt) <= s.File.Longest {
		return s.peer.recent
	}
	return ""
}

// partnerIncumbent returns the only incarnation of the partner that is accepted, or "" if any is.
func (s *State) partnerIncumbent(now Instant) string {
	if s.peer.named != "" && now.Sub(s.peer.namedAt) <= s.File.Longest {
		return s.peer.named
	}
	return s.recentPartner(now)
}

// FromPartner reports whether a message comes from the partner's incumbent, and not from a copy of that host.
func (s *State) FromPartner(msg PartnerMessage, now Instant) bool {
	if msg.Refused == RefusedDuplicate || (msg.Contested && msg.Incarnation != s.peer.incarnation) {
		return false
	}
	return sameIncarnation(s.partnerIncumbent(now), msg.Incarnation)
}

// partnerUnproven reports whether a caller must wait because this agent has just started and cannot know the incumbent
// yet. The wait ends as soon as the machine at the partner's recorded address answers, or the witness names one.
func (s *State) partnerUnproven(msg PartnerMessage, now Instant) bool {
	return msg.Incarnation != "" && !msg.Established && s.partnerUnknown(now) && s.partnerIncumbent(now) == ""
}

// refuseDuplicate returns the response to a copy of the partner.
func (s *State) refuseDuplicate(now Instant) PartnerMessage {
	refusal := PartnerMessage{Pair: s.File.Pair, Refused: RefusedDuplicate}
	if s.peer.aliveAt != 0 && s.peer.incarnation == s.partnerIncumbent(now) {
		refusal.IncumbentAge = max(1, now.Sub(s.peer.aliveAt))
	}
	return refusal
}

// partnerUnknown reports whether this agent has just started, so that it may not know yet of a partner that runs.
func (s *State) partnerUnknown(now Instant) bool {
	return s.File.Epoch > 0 && !s.peer.met && now < s.Started.Add(s.File.Longest)
}

// mayBeCopy reports whether this machine is known or suspected to be a copy of the host.
func (s *State) mayBeCopy() bool { return s.File.Duplicate || s.claim.blocked != 0 }
