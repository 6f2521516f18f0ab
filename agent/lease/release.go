package lease

import (
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
)

// release tracks a step-down in progress (rule R9). The steps are: stop the database, ensure that it cannot
// restart as a primary by itself, save the release in the epoch file, and only then report it.
type release struct {
	begun      bool
	asked      bool   // requested by an operator, who may withdraw the request
	planned    bool   // for the host's shutdown, without a switchover
	stopped    bool   // an OpStop or OpHandOver of this release has succeeded
	everything bool   // the mirror had every commit at that stop
	noHandOver bool   // a handover failed, so use a plain stop
	immediate  bool   // the database was fenced instead, because its disk is sick
	prepares   uint64 // id of the handover, while it has stopped nothing yet
	switchover bool   // the handover was started with Do.Switchover
	lostTarget bool   // an earlier handover of this order was canceled while commits waited for the mirror
}

// considerRelease begins, withdraws or finishes a release.
func (s *State) considerRelease(now Instant, o *out) {
	if !s.isPrimary() {
		return
	}
	if s.epoch.release.begun {
		s.finishRelease(now, o)
		return
	}
	s.considerCrashRelease(now, o)
	if s.epoch.release.begun {
		return
	}
	s.checkOpenPrimary()
	// An old order may have been withdrawn since, and the mirror would then not be promoted.
	current := s.epoch.orderEpoch == s.File.Epoch && now.Sub(s.epoch.orderAt) <= s.File.Timing.Lease
	asked := current && s.epoch.order.stepsDown()
	s.epoch.release.lostTarget = s.epoch.release.lostTarget && s.epoch.order == OrderHandOver
	silent := s.hung.failing
	takes := s.partnerCanTakeOver(now)
	keepsCrashing := (s.hung.crashes >= promoteAttempts && takes) || s.hung.crashes >= maxPromoteAttempts
	yields := s.reasonToYield(now)
	switch {
	case asked && (s.skipsHandOver(now) || s.hasNothingToHandOver(now)):
		s.beginRelease(true, s.askedBecause(), o) // The next four cases only delay a handover.
	case asked && s.epoch.order == OrderHandOver && (!s.engine.MirrorAttached || s.targetIsMissing()):
		// A handover without a mirror would only stop the database. The procedure will time out instead.
	case asked && s.wantsSwitchover() && s.epoch.release.lostTarget && s.engine.Commits == CommitsAlone:
		// The mirror has fallen behind since the order. Some engines would notice that only after the stop.
	case asked && s.wantsSwitchover() && s.awaitsLocalDataCheck():
	case asked && s.wantsSwitchover() && s.failedOp == OpHandOver && now < s.epoch.retryAt:
	case asked:
		s.beginRelease(true, s.askedBecause(), o)
	case s.shutdown.stopping:
		// A database that is being stopped does not answer either.
	case !s.data.refused.IsZero():
		s.beginRelease(false, "this host is older than the pair", o)
	case s.epoch.right != RightSole && s.promotionIsHopeless(now):
		s.beginRelease(false, "the database cannot be started as primary", o)
	case s.epoch.right != RightSole && keepsCrashing:
		s.beginRelease(false, "the database crashes repeatedly", o)
	case yields != "":
		s.beginRelease(false, yields, o)
	case s.epoch.right != RightSole && s.allowed && s.op != OpPromote && silent > s.hungTimeout():
		// A promotion may be slow; the witness enforces its timeout.
		s.stopUnresponsive(fmt.Sprintf("the database has not answered for %v", silent.Round(time.Millisecond)), now, o)
	}
}

// stopUnresponsive stops the hung database of a primary that needs a lease, if that leads to a failover or a restart.
func (s *State) stopUnresponsive(why string, now Instant, o *out) {
	bothHang := s.mayHang(s.health.Disk) && s.mayHang(s.peer.health.Disk) // as on shared storage
	switch {
	case s.restartEndsReads() && (!s.hasWitnessLease(now) || !s.partnerIsReady(now) || s.mayBeExposed()):
	case s.hasWitnessLease(now) && s.partnerCanTakeOver(now) && !bothHang:
		s.beginRelease(false, why, o)
	case !s.mayHang(s.health.Disk):
		s.fenceNow(why, now, o) // the database is then restarted in place
	}
}

// considerCrashRelease ends the wait of a primary that held no witness lease when its database crashed. It releases the
// epoch only on a new lease, because a release that no witness receives is an outage. Otherwise the database is
// restarted in place.
func (s *State) considerCrashRelease(now Instant, o *out) {
	switch {
	case s.epoch.crashWaitUntil == 0:
	case now >= s.epoch.crashWaitUntil || s.trustedSole() || !s.partnerCanTakeOver(now):
		s.epoch.crashWaitUntil = 0
	case s.hasWitnessLease(now):
		s.epoch.crashWaitUntil = 0
		s.beginRelease(false, "the database crashed", o)
	}
}

func (s *State) askedBecause() string {
	if s.shutdown.begun {
		return "the host is shutting down"
	}
	return "requested by an operator"
}

// promotionIsHopeless reports whether failed promotions should end in a release. A release stops the database, and one
// that is running may not start again, for instance over a mistake in its configuration. So it keeps running, and the
// promotion is retried, unless the partner is known to be able to serve. If only the witness knows that, it forces the
// failover after the promote timeout.
func (s *State) promotionIsHopeless(now Instant) bool {
	if s.engine.Running && s.engine.Role != RoleNone {
		return s.epoch.failures >= promoteAttempts && s.peer.met && s.partnerCanTakeOver(now)
	}
	return (s.epoch.failures >= promoteAttempts && s.partnerCanTakeOver(now)) || s.epoch.failures >= maxPromoteAttempts
}

// hasWitnessLease reports whether the witness can be expected to act on a release now. If it cannot, serving on
// the partner's lease is better than a release that leads to no promotion.
func (s *State) hasWitnessLease(now Instant) bool { return now < s.epoch.witnessLease }

// handingOver reports whether the release in progress lets clients finish. The host keeps its right until the
// handover is complete.
func (s *State) handingOver() bool {
	r := &s.epoch.release
	return r.begun && !r.stopped && !r.immediate && (s.releaseOp() == OpHandOver || s.stopsForShutdown())
}

// wantsLease reports whether this host asks for leases.
// Without its site lease it does not, so that the mirror can take over.
func (s *State) wantsLease() bool {
	return s.isPrimary() && !s.site.expired && (!s.epoch.release.begun || s.handingOver())
}

// recoverLostRelease records a release that the witness knows of but the epoch file lacks, because the file was
// lost (rule R9).
func (s *State) recoverLostRelease(o *out) {
	o.note(true, "the witness reports that this host released epoch %d, but the epoch file has no record of that",
		s.File.Epoch)
	s.File.Released = s.File.Epoch
	s.File.ReleasedEverything = false
	s.epoch.release = release{}
	s.epoch.witnessLease = 0
	s.epoch.partnerLease = 0
	s.saveFile(o)
}

func (s *State) beginRelease(asked bool, why string, o *out) {
	s.epoch.release = release{begun: true, asked: asked}
	s.epoch.request = protocol.RequestNone
	o.note(true, "stepping down from epoch %d: %s", s.File.Epoch, why)
}

// finishRelease saves the release once the database has stopped; the next report then announces it. Until then, a
// release whose order was withdrawn is canceled. A saved release is final.
func (s *State) finishRelease(now Instant, o *out) {
	untouched := s.op == OpHandOver && s.isUntouched()
	switch {
	case untouched && s.epoch.release.switchover && (s.shutdown.begun || s.epoch.order.isForced()):
		s.cancelOp(o) // The next operation does not depend on the mirror's progress.
	case !s.epoch.release.asked || s.shutdown.begun:
	case untouched && s.epoch.order == OrderNone:
		s.cancelHandOver("the request to step down was withdrawn before it was stopped", o)
	case untouched && s.epoch.order == OrderHandOver && s.targetIsMissing():
		s.cancelHandOver(s.File.Mirror+" does not respond", o)
		s.epoch.release.lostTarget = s.engine.Commits == CommitsHeld
	case s.epoch.order == OrderNone:
		// The database may be stopped or stopping. Starting it again requires a new response (R10).
		s.epoch.release = release{}
		s.fenceNow("the release was withdrawn", now, o)
		// Clients have already waited for a lost target.
		s.epoch.exposeNow = s.epoch.exposeNow || now.Sub(s.peer.seen) > s.File.Timing.Lease/2
		o.note(true, "keeping epoch %d: the request to step down was withdrawn", s.File.Epoch)
	}
	if !s.epoch.release.stopped {
		return
	}
	s.File.Released = s.File.Epoch
	s.File.ReleasedEverything = s.epoch.release.everything
	s.epoch.release = release{}
	s.epoch.witnessLease = 0
	s.epoch.partnerLease = 0
	s.saveFile(o)
	o.note(true, "epoch %d released", s.File.Epoch)
}

// wantsSwitchover reports whether the order to step down may fail, unlike that of a forced failover or a shutdown.
func (s *State) wantsSwitchover() bool { return s.epoch.order == OrderHandOver && !s.shutdown.begun }

// isUntouched reports whether the latest operation is a handover that has not begun to stop a running primary.
func (s *State) isUntouched() bool {
	return s.epoch.release.prepares == s.opID && s.runsAsPrimary()
}

// handleHandOverFailure falls back to a plain stop, unless a switchover has stopped nothing yet. The mirror may then be
// unable to take over for a long time, so the primary keeps serving, and retries while the order stands.
func (s *State) handleHandOverFailure() {
	if s.epoch.release.switchover && s.isUntouched() {
		s.epoch.release = release{}
		return
	}
	s.epoch.release.noHandOver = true
}

// cancelHandOver ends a release that has not yet begun to stop the database.
func (s *State) cancelHandOver(why string, o *out) {
	s.epoch.release = release{}
	s.cancelOp(o)
	o.note(true, "keeping epoch %d, and the database keeps running: %s", s.File.Epoch, why)
}

// targetIsMissing reports whether both the mirror's agent and its database have stopped responding, or commits have
// waited for the mirror timeout. The primary then keeps running, so that it can expose as after any loss of the mirror.
func (s *State) targetIsMissing() bool {
	if !s.strict && s.engine.Commits == CommitsHeld && s.mirrorLost() {
		return true
	}
	const minTimeout = 500 * time.Millisecond // a target that returns makes the handover begin again, hooks included
	return s.engine.Began.Sub(max(s.peer.seen, s.mirrorAdvancedAt)) > max(s.File.Timing.Lease/3, minTimeout)
}

// handleHandOverProgress records whether the running handover has begun to stop the database.
func (s *State) handleHandOverProgress(e HandOverProgress) {
	if s.epoch.release.begun && s.op == OpHandOver && s.opID == e.ID {
		s.epoch.release.prepares = e.ID
		if e.Over {
			s.epoch.release.prepares = 0
		}
	}
}

// releaseOp returns the operation that stops the database for a release. A planned release prefers a handover,
// which leaves every commit on the mirror.
func (s *State) releaseOp() Op {
	if s.shutdown.noHandOver || s.epoch.release.immediate {
		return OpStop
	}
	planned := s.epoch.order == OrderHandOver || s.epoch.order == OrderRelease || s.stopsForShutdown()
	if planned && !s.epoch.release.noHandOver && s.runsAsPrimary() && s.engine.MirrorAttached {
		return OpHandOver
	}
	if s.op == OpHandOver {
		return OpHandOver // let it finish; the last observation predates it
	}
	return OpStop
}
