package lease

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// Urgent reports whether clients depend on the witness, or soon may. An urgent host reports often enough to keep a
// witness lease. Any other reports at the leader's interval, and a primary then serves on its mirror's lease alone.
func (s *State) Urgent(now Instant) bool {
	switch {
	case s.IsReplica():
		return s.mayBeCopy() // nothing waits for a replica, and the witness polls one that it needs
	case s.epoch.order != OrderNone, s.epoch.request != protocol.RequestNone, s.site.request != protocol.SiteRequestNone,
		s.shutdown.begun, s.epoch.task.order.KeepsExposed(), s.mayBeCopy(),
		max(s.File.Released, s.partnerReleased) >= s.File.Epoch:
		return true
	case !s.isPrimary():
		return !s.partnerReachable(now) || now >= s.partnerLeaseOverdue()
	case !s.takesWrites(now), s.engine.Commits == CommitsHeld && !s.engine.MirrorAttached:
		return true
	case max(s.hung.failing, s.hung.silence, s.engine.StateDiskStalled) > s.File.Timing.Heartbeat, s.diskHangs():
		return true // releasing or restarting a hung database needs a recent answer
	}
	if _, endless, _ := s.ServeUntil(now); endless && !s.partnerReachable(now) {
		return false
	}
	return now >= s.partnerLeaseOverdue()
}

// partnerLeaseOverdue returns when the lease between the two hosts has missed a renewal, as this host sees it.
func (s *State) partnerLeaseOverdue() Instant {
	t := s.File.Timing
	renewed := s.promise.Add(-t.Lease)
	if s.isPrimary() {
		renewed = s.epoch.partnerLease.Add(t.Guard - t.Lease)
	}
	return renewed.Add(max(2*t.Heartbeat, t.Lease/3))
}

// witnessExpected reports whether the witness has granted a lease as recently as this host had to ask for one. It
// allows for one report that an election has left unanswered.
func (s *State) witnessExpected(now Instant) bool {
	return s.epoch.witnessLease != 0 && now < s.epoch.witnessLease.Add(2*s.reportInterval)
}

// SameState reports whether two reports agree in the fields of reportedState: urgency, contact with the partner,
// the challenge, sickness, and the database's identity, role and replication mode. It is not a full comparison. It
// ignores positions, time left, texts and warnings, and also the epoch, the revision and the other fields for
// which [Step] itself emits a [SendWitness].
func (r *Report) SameState(other *Report) bool { return r.comparedState() == other.comparedState() }

// reportedState holds the fields that SameState compares. It omits those of witnessTrigger, whose changes are
// sent immediately anyway.
type reportedState struct {
	urgent, hearsPartner, partnerUnknown, running, attached, refused bool
	observed, keepsCommits                                           bool
	partnerIncarnation, run, systemID                                string
	challenge, timeline                                              uint64
	role                                                             Role
	commits                                                          Commits
	serveIn                                                          time.Duration
	disk                                                             hosthealth.Disk
	// sick stands for the whole state, because a busy host flaps between working and overloaded.
	sick bool
}

func (r *Report) comparedState() reportedState {
	e := &r.Engine
	return reportedState{
		urgent: r.Urgent, hearsPartner: r.HearsPartner, partnerUnknown: r.PartnerUnknown,
		observed: e.Began != 0, running: e.Running, attached: e.MirrorAttached, refused: e.Refused != "",
		partnerIncarnation: r.PartnerIncarnation, run: e.Run, systemID: e.SystemID,
		challenge: r.Challenge, timeline: e.Timeline, role: e.Role, commits: e.Commits,
		serveIn: e.ServeIn.Truncate(time.Second), keepsCommits: r.KeepsCommits,
		disk: r.Health.Disk, sick: r.Health.State == hosthealth.Sick,
	}
}
