package lease

import (
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// A primary leaves a sick disk as it would after a crash, because a checkpoint or a clean shutdown would have to wait
// for that disk (rule R33). It fences and stops asking for leases. The mirror then takes over when the release is
// saved, or when the leases have expired if that is sooner, so nothing depends on the disk or on processes that cannot
// be killed.
//
// A wrong verdict loses no commit: the witness promotes such a mirror only if its own record is armed (rule R5). The
// conditions here keep a primary from stopping when no failover would follow.

// suspectDiskTimeout is how long a disk that is only suspect excuses an unresponsive database. A disk that hangs is
// found to well before, whereas one that cannot be probed stays suspect for as long as the hung database leaves it
// idle.
const suspectDiskTimeout = time.Minute

// diskHangs reports whether a disk under the data, the WAL or a tablespace hangs.
func (s *State) diskHangs() bool { return s.health.Disk == hosthealth.DiskHung }

// mayHang reports whether a host's disk hangs, or may be found to within seconds. A database that is killed there
// cannot start again, whereas one that keeps running resumes when the disk returns.
func (s *State) mayHang(disk hosthealth.Disk) bool {
	return disk == hosthealth.DiskHung || (disk == hosthealth.DiskSuspect && s.hung.failing <= suspectDiskTimeout)
}

// mayBeExposed reports whether a record that is still being saved may have ended the arming.
func (s *State) mayBeExposed() bool { return s.revisionUnsaved && s.unsavedRight != RightLeased }

// failoverWorks reports whether the mirror would be promoted if this host stopped now without a handover.
func (s *State) failoverWorks(now Instant) bool {
	armed := s.epoch.right == RightLeased && s.epoch.request == protocol.RequestNone && !s.mayBeExposed()
	return armed && s.hasWitnessLease(now) && s.partnerIsReady(now)
}

// commitsAlwaysWait reports whether arming proves that the mirror has every acknowledged commit.
func (s *State) commitsAlwaysWait() bool { return s.engine.LossBound == 0 && !s.engine.NeedsRelease }

// reasonToYield returns why a primary that may still answer its health checks should step down by itself, or "".
func (s *State) reasonToYield(now Instant) string {
	if !s.failoverWorks(now) || !s.engine.MirrorAttached {
		return ""
	}
	noWork := s.health.State == hosthealth.Hung && s.diskHangs()
	mirrorIsWell := s.peer.health.Disk < hosthealth.DiskSuspect // on shared storage, it turns sick moments later
	switch {
	case noWork && mirrorIsWell && s.commitsAlwaysWait():
		return "the database's disk hangs"
	case s.engine.StateDiskStalled > s.diskTimeout() && !s.strict:
		// If it lost its mirror, it could not release commits. Until then clients can work, so a strict pair keeps
		// its primary: the new one's commits would wait for this host.
		return stateDiskMessage
	}
	return ""
}

// mirrorMayLackCommits reports whether the primary has not been observed, or has a warning such as that about
// synchronous_commit = off. Any failed check counts, except those that a slow disk makes fail.
func (s *State) mirrorMayLackCommits() bool {
	return s.lastRunning.Role != RolePrimary || slices.ContainsFunc(s.lastRunning.Warnings, func(w Warning) bool {
		return protocol.IsUnconfirmed(w.Code) || (w.NotReady && !protocol.IsDiskSymptom(w.Code))
	})
}

// skipsHandOver reports whether a step-down should kill the database instead of stopping it cleanly. A handover that
// can finish at all is better if the mirror may lack commits, and in a strict pair, where the new primary's commits
// would wait for this host's crash recovery.
func (s *State) skipsHandOver(now Instant) bool {
	if !s.health.Disk.IsSick() {
		return false
	}
	prefersHandOver := !s.diskHangs() && (s.strict || s.mirrorMayLackCommits())
	return !prefersHandOver && s.failoverWorks(now) && s.commitsAlwaysWait() && !s.targetIsMissing()
}

// hasNothingToHandOver reports whether a primary that is asked to step down can do so at once, because its database is
// stopped. An agent finds that if its watchdog has killed it while it saved a release to a sick disk, and a crash
// recovery on that disk would only prolong the outage.
func (s *State) hasNothingToHandOver(now Instant) bool {
	return s.engineObserved && !s.runsAsPrimary() && s.engine.Refused == "" && s.failoverWorks(now)
}

// considerSkippingHandOver abandons the handover or clean stop of a release, whether or not it has begun.
func (s *State) considerSkippingHandOver(now Instant, o *out) {
	if !s.handingOver() || !s.skipsHandOver(now) {
		return
	}
	const why = "the database's disk is slow or hung, and the mirror has every acknowledged commit"
	s.epoch.release.immediate = true
	o.note(true, "stopping the database without a checkpoint: %s", why)
	s.fenceNow(why, now, o)
}

// acceptUnsavedOrder takes an order to step down from a record that is still being saved, perhaps to the sick disk. A
// fence needs no saved state.
func (s *State) acceptUnsavedOrder(e WitnessLease, now Instant) {
	current := e.Epoch == s.File.Epoch && e.AskEpoch == e.Epoch && e.Sent >= s.epoch.orderAt
	if current && e.Ask.stepsDown() && s.isPrimary() && s.skipsHandOver(now) {
		s.epoch.order = e.Ask
		s.epoch.orderEpoch = e.AskEpoch
		s.epoch.orderAt = e.Sent
	}
}

// stepsDown reports whether the order asks the primary to release its epoch.
func (o Order) stepsDown() bool { return o == OrderHandOver || o.isForced() }
