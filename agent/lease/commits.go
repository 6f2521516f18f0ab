package lease

import (
	"fmt"

	"github.com/witnessd/witnessd/internal/protocol"
)

// syncProof tracks the proof that rule R8 requires before arming. First commits are observed to wait for the
// mirror, then a baseline position is read, and then the mirror is observed to have flushed up to that position.
type syncProof struct {
	run      string  // the database run in which commits were seen to wait; a restart voids the proof
	since    Instant // when that was seen; only later observations may set the baseline
	baseline uint64
	based    bool
	synced   bool
	keepsUp  int     // consecutive observations in which the mirror had flushed the previous position
	notUntil Instant // earliest time to hold commits again after they were released
}

// keepUpObservations is in how many consecutive observations a mirror must have flushed the previous position
// before commits are made to wait for it. A mirror that is still catching up could pass once by chance.
const keepUpObservations = 2

// handleObservation stores an observation of the database and advances the syncProof.
func (s *State) handleObservation(e Observation, now Instant) {
	former := s.engine
	if s.engineObserved && e.Began < former.Began {
		return
	}
	if e.Refused != "" && e.Role == RolePrimary {
		// Without a login, only the mirror's agent can report whether replication works.
		e.MirrorAttached = e.Began.Sub(s.peer.followsAt) < s.File.Timing.MirrorTimeout
	}
	if former.Refused != "" && e.Refused == "" {
		s.epoch.retryAt = 0 // logins work again, so retry immediately
	}
	s.engine = e
	s.engineObserved = true
	s.vanished = former.Running && !e.Running
	if e.Running && e.Role != RoleNone {
		s.lastRunning = e
		s.stopped = false
	}
	s.epoch.task.checked = s.epoch.task.checked || e.UpgradePending || (e.Running && e.Role == RolePrimary)
	s.rows.applyObservation(&e)
	s.trackResponsive(e)
	s.compareWithMarks(&e, former.Running && former.Role == RolePrimary, now)
	if e.SystemID != s.foreignID {
		s.foreign = false // the data directory was replaced
	}
	if s.run.mark != (Mark{}) && !(e.Running && e.Role == RolePrimary) {
		// R10: the mark covers only a primary that has kept running.
		s.closeRestartGate(now)
	}
	if e.Following {
		s.followSeen = e.Began
	}
	s.trackContinuity(&former, &e)
	if e.Role != RolePrimary {
		s.epoch.proof = syncProof{notUntil: s.epoch.proof.notUntil}
		s.mirrorAdvancedAt = now
		s.epoch.mirrorLag = mirrorLag{}
		return
	}
	h := &s.epoch.proof
	if s.trackMirror(&former, &e) {
		h.keepsUp++
	} else {
		h.keepsUp = 0
	}
	if former.Commits == CommitsHeld && e.Commits == CommitsAlone {
		s.countSickDrop(now)
	}
	if e.Refused != "" {
		return // Without a login the proof cannot advance, but it stays valid.
	}
	switch {
	case e.Commits != CommitsHeld || e.Run != h.run || !e.MirrorAttached:
		h.based = false
		h.synced = false
	case !h.based && e.Began >= h.since:
		h.based = true
		h.baseline = e.Position
	}
	if !h.synced && h.based && e.MirrorFlushed >= h.baseline {
		// A new primary now has its mirror, so a later restart or loss gets the whole mirror timeout.
		h.synced = true
		s.epoch.exposeNow = false
	}
}

// updateRequest decides whether to request arming or exposure (rule R8).
func (s *State) updateRequest(now Instant, o *out) {
	former := s.epoch.request
	s.epoch.request = s.chooseRequest(now)
	if s.epoch.request != protocol.RequestArm || s.armSent >= s.File.Revision {
		return
	}
	// The host must behave as leased from the moment it requests arming. That includes the fence, so updateFence
	// runs after this and before anything is sent.
	s.armSent = s.File.Revision
	if former != protocol.RequestArm {
		o.note(false, "mirror is synchronized; requesting to arm at revision %v", s.File.Revision)
	}
}

func (s *State) chooseRequest(now Instant) protocol.Request {
	if !s.isPrimary() || s.epoch.release.begun || !s.haveRecord {
		return protocol.RequestNone
	}
	switch {
	case s.epoch.order == OrderUnmanage && !s.trustedSole():
		s.epoch.requestWhy = "the pair is being removed"
		return protocol.RequestExpose
	case s.trustedSole():
		s.epoch.exposeNow = false
		if s.mayArm(now) {
			return protocol.RequestArm
		}
		return protocol.RequestNone
	case s.mirrorLeaves(now) != "" && s.isServing(now):
		s.epoch.requestWhy = s.File.Mirror + s.mirrorLeaves(now)
		return protocol.RequestExpose
	case s.explainKnownLoss() != "" && s.isServing(now):
		s.epoch.requestWhy = s.explainKnownLoss()
		return protocol.RequestExpose
	case s.engine.Unfenced && s.isServing(now):
		s.epoch.requestWhy = s.Self + " has no sufficient fence"
		return protocol.RequestExpose
	case s.epoch.right == RightSole && s.armSent >= s.File.Revision && s.epoch.request == protocol.RequestArm &&
		!s.mirrorLost():
		return protocol.RequestArm // sent, not answered yet
	case s.epoch.right == RightSole:
		s.epoch.requestWhy = "agent restarted and cannot know whether it had requested to arm"
		return protocol.RequestExpose
	case s.epoch.exposeNow && !s.epoch.proof.synced && s.isPrepared():
		// Wait until the database is up. If this host died after exposing, the old primary could not take over
		// again.
		s.epoch.requestWhy = fmt.Sprintf("new primary of epoch %d has no mirror yet", s.File.Epoch)
		return protocol.RequestExpose
	case s.engine.Role == RolePrimary && s.engine.LossBound > 0 && s.epoch.proof.run == s.engine.Run &&
		s.engine.Commits == CommitsAlone:
		// The engine did not wait for the record. The sooner the record is sole, the fewer commits a failover can
		// lose.
		s.epoch.requestWhy = "the engine switched to asynchronous replication by itself"
		return protocol.RequestExpose
	case s.engine.Role == RolePrimary && s.mirrorLost():
		s.epoch.requestWhy = s.explainMirrorLoss()
		return protocol.RequestExpose
	}
	return protocol.RequestNone
}

// mayArm reports whether the primary may request arming. The syncProof must be complete, and the host must hold a
// lease, or the request would fence it.
func (s *State) mayArm(now Instant) bool {
	if s.File.Hosts != nil && s.peer.epoch > s.File.Epoch {
		return false // the partner has become a replica, and will renew no lease
	}
	wanted := s.automatic && s.epoch.order == OrderNone && s.mirrorLeaves(now) == "" && !s.isOverridden()
	synchronized := s.epoch.proof.synced && !s.mirrorLost() && s.engine.Refused == ""
	leased := s.File.Timing.Heartbeat < s.leaseEnd().Sub(now)
	safe := s.knowsOfNoLoss() && !s.engine.Unfenced
	return wanted && synchronized && leased && safe && s.isServing(now)
}

// wantHeld reports whether commits should wait for the mirror.
func (s *State) wantHeld(now Instant) bool {
	if !s.trustedSole() {
		return true
	}
	switch {
	case s.strict && s.epoch.order != OrderUnmanage && !s.isOverridden():
		return true // R26
	case s.epoch.order == OrderUnmanage, s.mirrorLeaves(now) != "":
		return false
	case s.engine.Refused != "":
		return !s.mirrorLost()
	case s.epoch.proof.run == s.engine.Run && s.engine.Commits == CommitsHeld:
		return !s.mirrorLost()
	default:
		return s.epoch.proof.keepsUp >= keepUpObservations && now >= s.epoch.proof.notUntil && s.mayBeginToHold(now)
	}
}

// commitsAreStuck reports whether commits still wait for a lost mirror a lease after they should have been released.
func (s *State) commitsAreStuck() bool {
	e := &s.engine
	agentReleases := !s.strict && s.allowed && !s.epoch.unmanaged && e.LossBound == 0
	overdue := s.mirrorOverdue() >= s.File.Timing.Lease
	return agentReleases && overdue && e.Commits == CommitsHeld
}

// commitsWait reports whether a strict pair's commits are blocked because no mirror acknowledges them.
func (s *State) commitsWait(now Instant) bool {
	noMirror := !s.engine.MirrorAttached || s.mirrorLost()
	return s.strict && noMirror && s.isServing(now) && s.wantHeld(now)
}
