package lease

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
)

// handleWitnessResponse applies the record and the lease in a response from the witness. It only stores the
// lease; updateFence emits the [Renew] later in the same [Step].
func (s *State) handleWitnessResponse(e WitnessResponse, now Instant, o *out) {
	if s.File.Duplicate {
		return
	}
	if e.Sent >= s.termSent {
		s.acceptedByWitness(e)
		s.revisionUnsaved = false
		s.TermHeard = e.Term
		s.termSent = e.Sent
		s.reportInterval = e.ReportInterval
	}
	if s.Known && e.Epoch < s.File.Epoch {
		// The response is outdated: the partner has already announced a later epoch.
		return
	}
	if !s.haveRecord {
		s.handleFirstResponse(e)
	}
	if e.Epoch > s.File.Epoch || !s.Known {
		s.keepPromotionMark(e.Primary, e.Marks)
		s.enterRecordedEpoch(e, now, o)
	}
	// R8: ignore a lower revision, which comes from a delayed response.
	if e.Revision >= s.File.Revision {
		s.applyRecord(e, now, o)
	}
	s.mergeMarks(e.Marks, e.Epoch, o)
	s.haveRecord = true
	s.witnessAnswered = true
	if e.Released == s.File.Epoch && s.isPrimary() {
		s.recoverLostRelease(o)
	}
	if s.epoch.right == RightLeased {
		s.run.mark.Endless = false
	}
	if e.Released == s.File.Epoch && s.File.Primary != s.Self {
		// R9: the promise stays, because it may have gone to a copy of the host that released, or to a later boot.
		s.notePartnerRelease(e.Released, false)
	}
	if !s.isPrimary() || e.Primary != s.Self {
		return
	}
	s.passRestartGate(e.Sent)
	if e.Lease > 0 {
		s.epoch.witnessLease = max(s.epoch.witnessLease, s.holderDeadline(e.Sent, e.Lease))
	}
}

// NextRevision returns the epoch file that a response leads to, if only the revision changes. The caller may save that
// file in the background. Until it is on disk, it must pass only a [WitnessLease] in place of the response (rule R7).
func (s State) NextRevision(e WitnessResponse, now Instant) (File, bool) {
	if !s.haveRecord || e.Revision <= s.File.Revision {
		return File{}, false
	}
	next, _ := Step(s, e, now)
	s.File.Revision = e.Revision
	return next.File, next.File == s.File
}

// handleWitnessLease stores the challenge, and extends the lease of a primary that serves. It opens nothing, because
// the rest of the response may have been an order to step down.
func (s *State) handleWitnessLease(e WitnessLease, now Instant) {
	s.revisionUnsaved = true
	s.unsavedRight = e.Right
	if e.Sent >= s.termSent {
		s.claim.challenge = e.Challenge
	}
	if s.allowed && e.Epoch == s.File.Epoch && e.Lease > 0 {
		s.epoch.witnessLease = max(s.epoch.witnessLease, s.holderDeadline(e.Sent, e.Lease))
	}
	s.acceptUnsavedOrder(e, now)
}

// enterRecordedEpoch enters the epoch in the witness's response.
func (s *State) enterRecordedEpoch(e WitnessResponse, now Instant, o *out) {
	// A primary that only gets another mirror keeps serving, so that no client is cut off.
	onlyMirrorChanges := e.Epoch == s.File.Epoch+1 && e.Primary == s.Self && e.Right == RightSole
	prepared := s.run.prepared
	keepsServing := onlyMirrorChanges && s.isServing(now) && !s.epoch.release.begun
	if e.Hosts != nil {
		s.File.Hosts = s.File.Hosts.updated(e.Hosts)
	}
	if !s.Known {
		s.assumeSiteRequest(e)
	}
	s.enterEpoch(e.Epoch, e.Primary, e.Mirror, false, now, o)
	if e.Sent >= s.termSent {
		s.acceptedByWitness(e) // again, for the new partner
	}
	if keepsServing {
		s.run.prepared = prepared
		s.prepareAgain = true
	}
}

// handleFirstResponse applies rule R8 to a new start: the previous start may have sent an arm request at the
// first revision received. That is impossible if the epoch file shows a pair that is still forming.
func (s *State) handleFirstResponse(e WitnessResponse) {
	if neverArmed := (s.Known && s.File.Epoch == 0) || e.Epoch == 0; !neverArmed {
		s.armSent = max(s.armSent, e.Revision, s.File.Revision)
	}
	s.extendAssumedPromise(e.Longest)
	if !s.Known && e.Epoch > 0 {
		// R7: without an epoch file, earlier promises are unknown, so assume the longest.
		s.assumePromise(e.Longest)
	}
}

// assumePromise assumes that the previous start granted a lease at its very end, to an unknown incarnation (rule R7).
func (s *State) assumePromise(lease time.Duration) {
	s.formerPromise = max(s.formerPromise, s.Started.Add(lease))
	s.promise = max(s.promise, s.formerPromise)
}

// extendAssumedPromise extends the promise that a new start has assumed (rule R7) if leases may be longer than its
// epoch file says: the file may have been reverted to an earlier policy.
func (s *State) extendAssumedPromise(longest time.Duration) {
	if !s.haveRecord && s.promise != 0 && longest > s.File.Longest {
		s.assumePromise(longest)
	}
}

// applyRecord copies the record into the state, and saves the epoch file before anything acts on it.
func (s *State) applyRecord(e WitnessResponse, now Instant, o *out) {
	f := s.File
	f.Name = e.Name
	f.Revision = e.Revision
	f.Longest = e.Longest
	f.Timing = e.Timing
	if s.promise.Sub(now) > e.Longest {
		f.Longest = max(f.Longest, s.File.Longest) // R7: a reverted host may have granted a lease of an earlier policy
	}
	if e.Peer.Host != "" {
		if e.Peer.Host != f.Peer.Host {
			// These belonged to the former mirror.
			s.peer.incarnation = ""
			s.peer.recent = ""
			s.peer.aliveAt = 0
		}
		f.Peer = e.Peer
	}
	f.Hosts, f.Site = f.Hosts.updated(e.Hosts), s.applySiteOrder(e, now)
	if h, listed := f.Hosts.Find(f.Peer.Host); listed {
		f.Peer = h.Peer
	} else {
		f.Followed = 0
	}
	if f.Epoch == e.Epoch {
		f.Primary = e.Primary
		f.Mirror = e.Mirror
	}
	if s.File.delayOf(s.Self) != f.delayOf(s.Self) {
		// The next OpFollow applies it.
		s.followedEpoch = 0
		s.opEpoch = 0
		if s.op == OpFollow && s.engine.Running && s.File.delayOf(s.Self) > 0 {
			s.cancelOp(o) // it may be waiting for as long as the former delay
		}
	}
	if e.Strict && (!s.strict || (s.epoch.order == OrderUnmanage && e.Ask != OrderUnmanage)) {
		s.prepareAgain = true // commits may be released, and OpHold needs a mirror
	}
	s.strict = e.Strict
	s.leaveSick = e.LeaveSick
	s.mirrorLagTimeout = e.MirrorLagTimeout
	if f != s.File || !s.Known {
		s.File = f
		s.saveFile(o)
	}
	s.automatic = e.Automatic
	s.epoch.right = e.Right
	s.epoch.restart = e.Restart
	s.epoch.order = e.Ask
	s.epoch.orderEpoch = e.AskEpoch
	s.epoch.orderAt = e.Sent
	s.epoch.localData = e.LocalData
	s.applyTask(e.Task, o)
	if e.Sent >= s.termSent { // a drain does not change the revision
		s.epoch.mirrorDrained = e.MirrorDrained
	}
	s.stopped = s.stopped && !e.Automatic // resuming the pair ends manual maintenance
	if s.epoch.order != OrderUnmanage {
		s.epoch.unmanaged = false
	}
}

// enterEpoch switches to a later epoch. Nothing else takes a right away (rule R11) or assigns one. An epoch comes
// from the witness or from the partner's epoch file, and so is already committed (rule R7), or else from a break
// glass (rule R18).
func (s *State) enterEpoch(epoch protocol.Epoch, primary, mirror string, override bool, now Instant, o *out) {
	lost := s.allowed && primary != s.Self
	if lost {
		s.fenceNow("a later epoch names another primary", now, o)
	}
	s.stopped = s.stopped && (primary != s.Self || s.File.Primary == s.Self) // a new primary must start
	if s.File.Hosts != nil {
		s.assignRoles(epoch, primary, mirror, o)
	}
	if s.Known { // every epoch begins without a site standby
		s.File.Site = SiteFile{Limit: s.File.Site.Limit}
		s.site = siteState{promise: s.site.promise}
	}
	s.leaveEpochData(epoch, primary)
	s.File.Epoch = epoch
	s.File.Primary = primary
	s.File.Mirror = mirror
	s.File.Override = override
	s.saveFile(o)
	s.epoch = epochState{}
	// The run may go on, but these concern its former role.
	s.run.mark = Mark{}
	s.run.prepared = ""
	s.hung.crashes = 0
	if s.isOverridden() {
		s.epoch.right = RightSole
	}
	if s.op != OpNone && s.op != OpFollow {
		// The operation belongs to another epoch, possibly with another mirror. Only a clone may continue.
		s.startOp(OpNone, o)
	}
	if primary == s.Self && epoch > 0 {
		// R8: a new primary exposes at once, before it commits alone.
		s.epoch.exposeNow = true
		s.mirrorAdvancedAt = now
		o.note(false, "this host is primary of epoch %d", epoch)
		return
	}
	if epoch > 0 {
		o.note(false, "%s is primary of epoch %d", primary, epoch)
	}
}

// passRestartGate opens the restart gate if the answered request was sent after the gate was closed (rule R10). The
// restart gate is a condition of [State.ServeUntil], unrelated to the TCP proxy in agent/routing/gate.
func (s *State) passRestartGate(sent Instant) {
	if sent >= s.run.gateClosedAt {
		s.run.gatePassed = true
	}
}

// notePartnerRelease records that the partner has released an epoch, in which it then gets no more leases.
func (s *State) notePartnerRelease(epoch protocol.Epoch, everything bool) {
	if epoch > s.partnerReleased {
		s.partnerReleased = epoch
		s.partnerReleasedAll = false
	}
	if epoch == s.partnerReleased {
		s.partnerReleasedAll = s.partnerReleasedAll || everything
	}
}

// endPromise ends this host's promise after its holder has released the epoch (rule R9). The release says nothing
// about another incarnation, which may be another machine that still runs.
func (s *State) endPromise(now Instant) {
	if now < s.promise {
		s.promise = max(now, s.formerPromise)
	}
}
