package hold

// handlePartnerResponse handles the partner's response, which may carry a lease or a later epoch.
func (s *State) partnerAnswered(e PartnerAnswered, now Instant, o *out) {
	if !s.Known || e.Host != s.File.Peer.Host {
		return
	}
	says := e.Says
	if says.Refused == RefusedDuplicate {
		s.refusedByPartner(e, now, o)
	}
	if s.File.Duplicate || !s.FromPartner(says, now) {
		return
	}
	s.hear(says, now, o)
	s.claim.partnerAlive = max(s.claim.partnerAlive, e.Sent)
	if says.Epoch > 0 {
		s.acceptedByPartner()
	}
	// R7: a lease counts only if the recorded mirror granted it for this host's current epoch.
	if says.Lease <= 0 || !s.primary() || says.Epoch != s.File.Epoch || e.Host != s.File.Mirror {
		return
	}
	s.pass(e.Sent)
	s.partnerLease = max(s.partnerLease, s.guarded(e.Sent, says.Lease))
}

// handlePartnerRequest answers the partner's heartbeat, and grants a lease if the rules allow.
func (s *State) partnerAsked(e PartnerAsked, now Instant, o *out) {
	if !s.Known || e.Host != s.File.Peer.Host {
		o.add(ReplyPartner{Says: Says{Pair: e.Says.Pair, Refused: "NO_EPOCH_FILE"}})
		return
	}
	switch {
	case s.File.Duplicate || s.partnerUnproven(e.Says, now):
		return
	case !s.FromPartner(e.Says, now):
		o.add(ReplyPartner{Says: s.refuseDuplicate(now)})
		return
	}
	s.hear(e.Says, now, o)
	reply := s.says()
	reply.AskLease = false
	if e.Says.AskLease {
		reply.Refused = s.refusal(e)
		if reply.Refused == "" {
			reply.Lease = s.File.Timing.Lease
			// R1: the granter counts the full lease from the receipt of the request, and now is no earlier than that.
			s.promise, s.promiseOf = max(s.promise, now.Add(reply.Lease)), s.File.Epoch
		}
	}
	o.add(ReplyPartner{Says: reply})
}

// leaseRefusal returns why the partner gets no lease, or "" (rule R7). The partner must be the primary, and this
// host the mirror, of the epoch in the epoch file.
func (s *State) refusal(e PartnerAsked) string {
	switch {
	case s.File.Epoch == 0:
		return "FORMING"
	case e.Says.Epoch != s.File.Epoch:
		return "STALE_EPOCH"
	case s.File.Primary != e.Host || s.File.Mirror != s.Self:
		return "NOT_PRIMARY"
	case s.partnerOver >= s.File.Epoch:
		return "EPOCH_RELEASED"
	case s.ask == AskWithhold && s.askEpoch == s.File.Epoch && e.Says.Revision <= s.File.Revision:
		// A partner with a later revision still gets its lease: this host may be cut off from the witness, and its
		// order outdated.
		return "LEASE_WITHHELD"
	}
	return ""
}

// applyPartnerMessage processes the fields that requests and responses have in common.
func (s *State) hear(says Says, now Instant, o *out) {
	s.partnerSeen, s.partnerMet = now, true
	if says.Incarnation != s.claim.partner {
		s.claim.partner, s.claim.partnerAlive = says.Incarnation, 0
	}
	if says.Engine.Role == RolePrimary && s.peerRole != RolePrimary && s.failedOp == OpFollow {
		s.retryAt = 0 // OpFollow was waiting for a primary
	}
	s.peerRole, s.peerFit = says.Engine.Role, says.Engine.Promotable
	s.peerPlans = plansOf(says)
	if says.Engine.Following {
		s.peerFollows = now
	}
	if says.Epoch > s.File.Epoch && says.Primary != "" && !s.formingHere(says) && !s.waitsForWitness(says, now) {
		mirror := s.Self
		if says.Primary == s.Self {
			mirror = s.File.Peer.Host
		}
		s.newEpoch(says.Epoch, says.Primary, mirror, says.Override, now, o)
		// Do not copy the partner's revision. The witness assumes that a host which reports a revision also has
		// that revision's policy (R12).
		if says.Longest > s.File.Longest {
			s.File.Longest = says.Longest
			s.save(o)
		}
	}
	if says.Released > 0 && says.Released == s.File.Epoch && s.File.Primary == s.File.Peer.Host {
		s.partnerReleased(says.Released, says.ReleasedEverything, now)
	}
	if says.ReleaseAsked > 0 && says.ReleaseAsked == s.File.Epoch && s.primary() && says.Revision > s.File.Revision {
		// R14: the partner has a later record, and relays the operator's request.
		if s.ask == AskNothing {
			o.note(true, "the partner relays an operator's request to step down from epoch %d", says.ReleaseAsked)
		}
		s.ask, s.askEpoch, s.askAt = AskRelease, says.ReleaseAsked, now
	}
}

// formingHere reports whether the partner announces the pair's first epoch, with this host as primary. The
// database is already serving and is adopted while it runs, which needs the right from the witness. Accepting the
// epoch from the partner, whose message may arrive first, would briefly fence the database.
func (s *State) formingHere(says Says) bool {
	return s.File.Epoch == 0 && says.Epoch == 1 && says.Primary == s.Self
}

// buildPartnerMessage returns this host's state as it is sent to the partner.
func (s *State) says() Says {
	if s.File.Duplicate {
		return Says{Pair: s.File.Pair, Refused: RefusedDuplicate}
	}
	return Says{
		Pair: s.File.Pair, Epoch: s.File.Epoch, Primary: s.File.Primary, Revision: s.File.Revision,
		Longest: s.File.Longest, Released: s.File.Released, ReleasedEverything: s.File.ReleasedEverything,
		AskLease: s.wantsLease(), ReleaseAsked: s.releaseAsked(), Engine: s.offered(),
		ShuttingDown: s.shutdown.begun, MirrorOptional: s.toldPartner.mirrorOptional, // as of the last Step
		Override: s.File.Override, Incarnation: s.Incarnation, Established: s.claim.established,
		Contested: s.suspect(),
	}
}

// partnerCanTakeOver reports whether the partner could be promoted, as far as this host knows. Releasing the
// epoch otherwise leaves the pair without a primary. If this start has had no contact with the partner, the
// witness decides.
func (s *State) partnerTakes(now Instant) bool {
	return !s.partnerMet || s.hearsPartner(now) && s.peerFit
}

// partnerReachable reports whether a message from the partner's agent has arrived within one lease.
func (s *State) hearsPartner(now Instant) bool {
	return s.partnerMet && now.Sub(s.partnerSeen) <= s.File.Timing.Lease
}
