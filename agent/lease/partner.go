package lease

import "slices"

// handlePartnerResponse handles the partner's response, which may carry a lease or a later epoch.
func (s *State) handlePartnerResponse(e PartnerResponse, now Instant, o *out) {
	s.learnFromThirdHost(e.Host, e.Message, now, o)
	if !s.Known || e.Host != s.File.Peer.Host {
		s.handleSiteLease(e)
		return
	}
	msg := e.Message
	if msg.Refused == RefusedDuplicate {
		s.refusedByPartner(e, now, o)
	}
	if s.File.Duplicate || !s.FromPartner(msg, now) {
		return
	}
	s.applyPartnerMessage(msg, now, o)
	if e.Host != s.File.Peer.Host {
		return // its epoch gave this host another partner
	}
	if msg.Incarnation != "" { // A refusal names none, and may come from the boot that would be taken for a copy.
		s.peer.aliveAt = max(s.peer.aliveAt, e.Sent)
	}
	s.peer.lacksWitness = msg.WitnessUnreachable
	if msg.Epoch > 0 {
		s.acceptedByPartner()
	}
	// R7: a lease counts only if the recorded mirror granted it for this host's current epoch.
	if msg.Lease <= 0 || !s.isPrimary() || msg.Epoch != s.File.Epoch || e.Host != s.File.Mirror {
		return
	}
	if s.partnerMayOpen(msg) {
		s.passRestartGate(e.Sent)
	}
	s.epoch.partnerLease = max(s.epoch.partnerLease, s.holderDeadline(e.Sent, msg.Lease))
}

// handlePartnerRequest answers the partner's heartbeat, and grants a lease if the rules allow.
func (s *State) handlePartnerRequest(e PartnerRequest, now Instant, o *out) {
	s.learnFromThirdHost(e.Host, e.Message, now, o)
	if s.isThirdHost(e.Host) {
		o.add(ReplyPartner{Message: s.buildReply()})
		return
	}
	if !s.Known || e.Host != s.File.Peer.Host {
		o.add(ReplyPartner{Message: PartnerMessage{Pair: e.Message.Pair, Refused: "NO_EPOCH_FILE"}})
		return
	}
	switch {
	case s.File.Duplicate || s.partnerUnproven(e.Message, now):
		return
	case !s.FromPartner(e.Message, now):
		o.add(ReplyPartner{Message: s.refuseDuplicate(now)})
		return
	}
	s.applyPartnerMessage(e.Message, now, o)
	s.advanceMarks(now, o) // the reply may open the primary
	reply := s.buildReply()
	reply.SiteLease = s.grantSiteLease(e, now)
	reply.WitnessUnreachable = !s.witnessReachable(now)
	if e.Message.AskLease {
		reply.Refused = s.leaseRefusal(e)
		if reply.Refused == "" {
			reply.Lease = s.File.Timing.Lease
			// R1: the granter counts the full lease from the receipt of the request, and now is no earlier than that.
			s.promise = max(s.promise, now.Add(reply.Lease))
		}
	}
	o.add(ReplyPartner{Message: reply})
}

// leaseRefusal returns why the partner gets no lease, or "" (rule R7). The partner must be the primary, and this
// host the mirror, of the epoch in the epoch file.
func (s *State) leaseRefusal(e PartnerRequest) string {
	switch {
	case s.File.Epoch == 0:
		return "FORMING"
	case e.Message.Epoch != s.File.Epoch:
		return "STALE_EPOCH"
	case s.File.Primary != e.Host || s.File.Mirror != s.Self:
		return "NOT_PRIMARY"
	case s.partnerReleased >= s.File.Epoch:
		return "EPOCH_RELEASED"
	case s.epoch.order == OrderWithhold && s.epoch.orderEpoch == s.File.Epoch && e.Message.Revision <= s.File.Revision:
		// A partner with a later revision still gets its lease: this host may be cut off from the witness, and its
		// order outdated.
		return "LEASE_WITHHELD"
	}
	return ""
}

// applyPartnerMessage processes the fields that requests and responses have in common.
func (s *State) applyPartnerMessage(msg PartnerMessage, now Instant, o *out) {
	s.peer.seen = now
	s.peer.met = true
	if msg.Incarnation != "" {
		s.peer.recent = msg.Incarnation
		s.peer.recentAt = now
	}
	if msg.Incarnation != s.peer.incarnation {
		if s.IsReplica() && s.peer.incarnation != "" {
			// R19: the primary may have booted from a disk that is behind this copy.
			s.followedEpoch = 0
			s.opEpoch = 0
			s.primaryRebooted = true
		}
		s.formerPromise = s.promise
		s.peer.incarnation = msg.Incarnation
		s.peer.aliveAt = 0
	}
	if msg.Engine.Role == RolePrimary && s.peer.role != RolePrimary && s.failedOp == OpFollow {
		s.epoch.retryAt = 0 // OpFollow was waiting for a primary
	}
	s.peer.role = msg.Engine.Role
	s.peer.promotable = msg.Engine.Promotable
	s.peer.epoch = msg.Epoch
	s.peer.notReady = slices.ContainsFunc(msg.Engine.Warnings, failsPromotion)
	s.peer.damaged = slices.ContainsFunc(msg.Engine.Warnings, func(w Warning) bool { return w.Code == "standby_damaged" })
	s.peer.knownLoss = updateKnownLoss(s.peer.knownLoss, &msg.Engine, RoleMirror)
	s.peer.plans = plansOf(msg)
	s.peer.health = msg.Health
	s.notePartnerDisk(msg.Health.Disk, now)
	if msg.Engine.Following {
		s.peer.followsAt = now
	}
	if msg.Flushing {
		s.peer.flushingAt = now
	}
	from := s.File.Peer.Host
	s.learnEpoch(from, msg, now, o)
	s.mergeMarks(msg.Marks, msg.Epoch, o)
	if from != s.File.Peer.Host {
		return
	}
	s.notePrimaryPosition(msg)
	if msg.Released > 0 && msg.Released == s.File.Epoch && s.File.Primary == s.File.Peer.Host {
		s.notePartnerRelease(msg.Released, msg.ReleasedEverything)
		s.endPromise(now)
	}
	if msg.ReleaseAsked > 0 && msg.ReleaseAsked == s.File.Epoch && s.isPrimary() && msg.Revision > s.File.Revision {
		// R14: the partner has a later record, and relays the operator's request.
		if s.epoch.order == OrderNone {
			o.note(true, "the partner relays an operator's request to step down from epoch %d", msg.ReleaseAsked)
		}
		s.epoch.order = OrderRelease
		s.epoch.orderEpoch = msg.ReleaseAsked
		s.epoch.orderAt = now
	}
}

// learnEpoch enters a later epoch that another host's agent knows.
func (s *State) learnEpoch(from string, msg PartnerMessage, now Instant, o *out) {
	if msg.Epoch <= s.File.Epoch || msg.Primary == "" || s.formingHere(msg) || s.waitsForWitness(msg, now) {
		return
	}
	mirror := msg.Mirror
	switch {
	case mirror != "":
	case msg.Primary == from:
		mirror = s.Self
	default:
		mirror = from
	}
	if msg.Primary == s.Self && (from != mirror || from != s.File.Peer.Host) {
		return // R19: the sender could grant no lease in that epoch, so entering it would end a sole right
	}
	if msg.Primary != s.Self && msg.Primary != from && s.File.Hosts == nil {
		s.peer = peerState{} // the primary is a host that was added while this one was away
		s.File.Peer = Peer{Host: msg.Primary}
	}
	s.keepPromotionMark(msg.Primary, msg.Marks)
	s.enterEpoch(msg.Epoch, msg.Primary, mirror, msg.Override, now, o)
	// Do not copy the partner's revision. The witness assumes that a host which reports a revision also has
	// that revision's policy (R12).
	if msg.Longest > s.File.Longest {
		s.extendAssumedPromise(msg.Longest)
		s.File.Longest = msg.Longest
		s.saveFile(o)
	}
}

// formingHere reports whether the partner announces the pair's first epoch, with this host as primary. The
// database is already serving and is adopted while it runs, which needs the right from the witness. Accepting the
// epoch from the partner, whose message may arrive first, would briefly fence the database.
func (s *State) formingHere(msg PartnerMessage) bool {
	return s.File.Epoch == 0 && msg.Epoch == 1 && msg.Primary == s.Self
}

// buildPartnerMessage returns this host's state as it is sent to the partner.
func (s *State) buildPartnerMessage() PartnerMessage {
	if s.File.Duplicate {
		return PartnerMessage{Pair: s.File.Pair, Refused: RefusedDuplicate}
	}
	return PartnerMessage{
		Pair: s.File.Pair, Epoch: s.File.Epoch, Primary: s.File.Primary, Revision: s.File.Revision,
		Longest: s.File.Longest, Released: s.File.Released, ReleasedEverything: s.File.ReleasedEverything,
		AskLease: s.wantsLease(), ReleaseAsked: s.releaseAsked(), Engine: s.reportedEngine(),
		ShuttingDown: s.shutdown.begun, MirrorOptional: s.sentToPartner.mirrorOptional, // as of the last Step
		Override: s.File.Override, Incarnation: s.Incarnation, Established: s.claim.established,
		Contested: s.mayBeCopy(), Mirror: s.File.statedMirror(), AskSiteLease: s.siteLeaseWanted(), Marks: s.reportedMarks(),
		Health: s.health, Flushing: s.engine.Flushing && s.hung.failing == 0,
	}
}

// buildReply returns this host's state without its own requests.
func (s *State) buildReply() PartnerMessage {
	reply := s.buildPartnerMessage()
	reply.AskLease = false
	reply.AskSiteLease = ""
	return reply
}

// partnerCanTakeOver reports whether the partner could be promoted, as far as this host knows. Releasing the
// epoch otherwise leaves the pair without a primary. If this start has had no contact with the partner, the
// witness decides.
func (s *State) partnerCanTakeOver(now Instant) bool {
	return !s.peer.met || (s.partnerReachable(now) && s.peer.promotable)
}

// partnerIsReady reports whether a promotion of the partner is known to work. Only that justifies stopping a database
// that clients can still use.
func (s *State) partnerIsReady(now Instant) bool {
	return s.partnerReachable(now) && s.peer.promotable && !s.peer.notReady && !s.peer.lacksWitness
}

// partnerRunsAsPrimary reports whether the partner has recently reported that its database is a primary.
func (s *State) partnerRunsAsPrimary(now Instant) bool {
	return s.partnerReachable(now) && s.peer.role == RolePrimary
}

// partnerReachable reports whether a message from the partner's agent has arrived within one lease.
func (s *State) partnerReachable(now Instant) bool {
	return s.peer.met && now.Sub(s.peer.seen) <= s.File.Timing.Lease
}
