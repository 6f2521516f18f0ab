package hold

// Rule R17: a right belongs to one incarnation of a host, which is one boot of one machine. A copy of a host's disk has
// the host's name, certificate and epoch file, so nothing else tells the two machines apart.

// RefusedDuplicate is the answer of the witness, or of the partner, to an incarnation that is not the incumbent.
const RefusedDuplicate = "DUPLICATE_HOST"

// DuplicateMessage explains why a duplicate does nothing.
const DuplicateMessage = "another machine was running as this host first, so this one is a copy: its database " +
	"stays stopped. Switch this machine off, or see \"Copies of a host\" in docs/fencing.md to let it replace the other"

// claim is what this host knows of its own incarnation's standing, and of its partner's.
type claim struct {
	// established is set once the witness has accepted this incarnation, or it has had a right to serve.
	established bool
	refusedAt   Instant // when it was first refused since it was last accepted; 0: it was not
	blocked     Instant // until when the witness's refusal outweighs a partner's lease; 0: it does not

	challenge uint64 // the witness's latest, which the next report repeats

	partner      string  // the partner's incarnation that was heard last
	partnerAlive Instant // when the latest request was sent that it has answered; 0: it has answered none
	named        string  // the one that the witness reserves the partner's name for; empty: none
	namedAt      Instant // when the request was sent that the witness answered so
}

// sameIncarnation is also true for an agent of an earlier release, which reports none.
func sameIncarnation(a, b string) bool { return a == b || a == "" || b == "" }

// acceptedByWitness notes that the witness has answered this incarnation.
func (s *State) acceptedByWitness(e WitnessSays) {
	s.claim.established, s.claim.refusedAt, s.claim.blocked = true, 0, 0
	s.claim.named, s.claim.namedAt, s.claim.challenge = e.PartnerIncarnation, e.Sent, e.Challenge
}

// contested takes in a refusal of the witness.
func (s *State) contested(e Contested, now Instant, o *out) {
	if !s.Known || e.Sent < s.termSent {
		return // a later request was accepted
	}
	if !s.claim.established {
		s.claim.blocked = now.Add(s.File.Longest)
	}
	s.refused(e, now, o)
}

// refusedByPartner takes in a refusal of the partner. The witness hears both hosts, so its acceptance comes first.
func (s *State) refusedByPartner(e PartnerAnswered, now Instant, o *out) {
	if !s.hearsWitness(now) {
		s.refused(Contested{Sent: e.Sent, IncumbentAge: e.Says.IncumbentAge}, now, o)
	}
}

// refused tells a copy from a quick reboot. After a reboot the incumbent is this machine's own former boot, whose
// messages may still arrive, but which answers nothing any more. An incumbent that has answered something after the
// first refusal is another machine. The finding is saved: the copy's data get older, and it must not take over when the
// original is rebooted next month.
func (s *State) refused(e Contested, now Instant, o *out) {
	if s.claim.refusedAt == 0 {
		s.claim.refusedAt = now
		o.note(true, "another boot of this host was heard a moment ago; waiting to see whether it still runs")
	}
	if s.File.Duplicate || !e.ProvesCopy(s.claim.refusedAt) {
		return
	}
	s.File.Duplicate = true
	s.release, s.request = release{}, RequestNone
	s.save(o)
	o.note(true, "%s", DuplicateMessage)
}

// ProvesCopy reports whether the incumbent has run after an instant at which this machine was running too.
func (e Contested) ProvesCopy(since Instant) bool {
	alive := e.Sent.Add(-e.IncumbentAge - e.IncumbentAge/50) // at the earliest: clock rates differ by 1 % each way
	return e.IncumbentAge > 0 && alive > since
}

// accepted reports whether the witness or the partner has taken this incarnation for the host.
func (s *State) accepted() bool { return s.Incarnation == "" || s.claim.established || s.partnerMet }

// expireRefusal lets a refusal of the witness lapse that it has not repeated.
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

func (s *State) hearsWitness(now Instant) bool {
	return s.termSent != 0 && now.Sub(s.termSent) <= s.File.Longest+s.reportInterval
}

// heardPartner is the partner's incarnation that this host may have a promise outstanding to; empty: none.
func (s *State) heardPartner(now Instant) string {
	if s.partnerMet && now.Sub(s.partnerSeen) <= s.File.Longest {
		return s.claim.partner
	}
	return ""
}

// partnerIncumbent is the only incarnation of the partner that is listened to; empty: any is.
func (s *State) partnerIncumbent(now Instant) string {
	if s.claim.named != "" && now.Sub(s.claim.namedAt) <= s.File.Longest {
		return s.claim.named
	}
	return s.heardPartner(now)
}

// FromPartner reports whether a message comes from the partner's incumbent, and not from a copy of that host.
func (s *State) FromPartner(says Says, now Instant) bool {
	if says.Refused == RefusedDuplicate || says.Contested && says.Incarnation != s.claim.partner {
		return false
	}
	return sameIncarnation(s.partnerIncumbent(now), says.Incarnation)
}

// partnerUnproven reports whether a caller must wait because this agent has just started and cannot know the incumbent
// yet. The wait ends as soon as the machine at the partner's recorded address answers, or the witness names one.
func (s *State) partnerUnproven(says Says, now Instant) bool {
	return says.Incarnation != "" && !says.Established && s.partnerUnknown(now) && s.partnerIncumbent(now) == ""
}

// refuseDuplicate is the answer to a copy of the partner.
func (s *State) refuseDuplicate(now Instant) Says {
	refusal := Says{Pair: s.File.Pair, Refused: RefusedDuplicate}
	if s.claim.partnerAlive != 0 && s.claim.partner == s.partnerIncumbent(now) {
		refusal.IncumbentAge = max(1, now.Sub(s.claim.partnerAlive))
	}
	return refusal
}

// partnerUnknown reports whether this agent has just started, so that it may not know yet of a partner that runs.
func (s *State) partnerUnknown(now Instant) bool {
	return s.File.Epoch > 0 && !s.partnerMet && now < s.Started.Add(s.File.Longest)
}

// suspect reports whether this machine is a copy of the host, or may be one.
func (s *State) suspect() bool { return s.File.Duplicate || s.claim.blocked != 0 }
