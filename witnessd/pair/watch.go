package pair

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// LastReport is the latest report of a host that this leader has received in its own term.
type LastReport struct {
	Report Report
	At     Instant // when the leader received the report
	Heard  bool

	// Both are zero unless the host has announced a long report interval.
	due      Instant // when its next report is expected
	nudgedAt Instant // when that report was last requested

	replicatedAt Instant        // of the last report in which the host replicated; for display only
	heldFrom     uint64         // a primary's position when it first reported that commits wait; for estimates only
	olderNoted   protocol.Epoch // in which olderDue has returned a note about this host; 0: none since it last replicated

	durability protocol.DurabilityFindings // see trackDurability
}

// trackReplication sets replicatedAt from the report, or else from its previous value.
func (s *LastReport) trackReplication(previous Instant) {
	s.replicatedAt = previous
	if s.Report.Engine.Following && s.Report.HearsPartner {
		s.replicatedAt = s.At
	}
}

// trackHeld sets heldFrom. A promotion holds commits however far the mirror is behind, so each epoch or run
// starts over. So does a gap in the reports, which may hide commits made alone.
func (s *LastReport) trackHeld(previous *LastReport, p *Policy) {
	if s.Report.Engine.Commits != "held" {
		return
	}
	s.heldFrom = s.Report.Engine.Position
	was := &previous.Report
	is := &s.Report
	sameRun := was.Epoch == is.Epoch && was.Engine.Run == is.Engine.Run
	noGap := was.Start == is.Start && was.Sequence+1 == is.Sequence && s.At <= previous.freshUntil(p)
	if was.Engine.Commits == "held" && sameRun && noGap {
		s.heldFrom = previous.heldFrom
	}
}

// Pending marks a proposed command whose outcome is unknown. Only one command is pending at a time: each is
// conditional on the revision, so a second could only fail.
type Pending struct {
	Active     bool
	MovesEpoch bool // rule R3: no lease while this is set
	// presumesOff is set if the command starts a forced promotion of a replica; see isPresumedOff.
	presumesOff bool
	// next is the request for which the command makes way.
	next *AdminCall
}

// stepClock times a procedure's step on the current leader's clock (rule R13).
type stepClock struct {
	ID    string
	Step  ProcedureStep
	Since Instant

	checkpoint checkpointClock
}

// fenceProgress tracks the fencing command of a procedure's StepFence.
type fenceProgress struct {
	asked, done, ok bool
	why             string
	hosts           int // how many hosts of Procedure.Fence were cut off
}

// Watch is the leader's volatile state for one pair: reports, lease deadlines and timers. It is not replicated
// and must be discarded with the term, because another leader may have granted leases since (rule R4).
type Watch struct {
	Term  Term
	Since Instant // when the first barrier of this term was applied
	// InitialInterval is the report interval at Since. A healthy host may take this long to report to this leader.
	InitialInterval time.Duration
	// LeaseUntil is when, on this leader's clock, every witness lease of the current primary has expired,
	// including leases granted by earlier leaders.
	LeaseUntil Instant
	Pending    Pending
	slot       slot
	Seen       [2]LastReport // indexed like Record.Members
	duplicates [2]Duplicate  // likewise
	challenges [2]challenge
	refusedAt  [2]Instant // when a newcomer was last refused; only predictions use it
	arrivals   [2]arrival

	override overrideWatch

	epochSince Instant // when this leader applied the current epoch; 0: an earlier one did. For display only.

	// Released is the highest epoch that either host has reported as released.
	Released           protocol.Epoch
	ReleasedEverything bool
	ReleasedAt         Instant
	releaseRelayed     bool // only the mirror has reported that release

	// idle is set while the primary's agent reports that its database does not serve. idleSince is when that began.
	idle      bool
	idleSince Instant
	served    Instant // when a former primary, or the present one before it went idle, could last serve; 0: not known
	outage    outageWatch
	risks     [2]risk // for the RTO and the RPO
	// hungFor is Report.HungFor of the last report in which a primary was serving.
	hungFor time.Duration

	step  stepClock
	drill drillClock
	// fence is the outcome of the fencing command of a procedure's StepFence.
	fence fenceProgress
	// targetNamed is set if the operator has named the target of the forced promotion (rule R29). A new leader does not
	// know that, and so ends the promotion of a lesser copy: the operator can repeat it, but could not undo it.
	targetNamed bool

	// agreed is set while both epoch files hold the record's revision. agreedSince is when that began (R12).
	agreed      bool
	agreedSince Instant
	noted       protocol.Epoch // epoch for which a "would fail over" or "suspended" note was written
	// trial is the revision of the shared configuration on trial. trialSince is when this leader first saw it.
	trial      protocol.Revision
	trialSince Instant
	waived     [2]bool // an operator has waived this host's epoch file (R15)
	unlisted   unlistedFiles
	// hooks is nil until a hook is reported. It is never changed in place.
	hooks *hookProgress

	// replicas is ordered like Record.Replicas. Each step works on its own copy, because a Watch is passed by value.
	replicas       []replicaWatch
	mirrorFollowed Instant // see SpareDue
	// mirrorOff is set from a forced failover until the old primary reports again. A spare replaces it without a wait.
	mirrorOff bool

	marks lineage.Marks // as reported in this term
}

// NewWatch returns a pair's watch at the start of a term. It has no reports, and assumes that the previous leader
// granted a lease just before the election (rule R4). now is when the term's first barrier was applied.
func NewWatch(r Record, term Term, now Instant) Watch {
	return NewWatchWithInterval(r, term, now, 0)
}

// NewWatchWithInterval is [NewWatch] for a witness whose hosts report at the given interval.
func NewWatchWithInterval(r Record, term Term, now Instant, interval time.Duration) Watch {
	w := Watch{Term: term, Since: now, InitialInterval: interval, LeaseUntil: now.Add(r.LongestLease)}
	w.replicas = newReplicaWatches(&r)
	return w
}

// epochEnding reports whether either host has reported a release of the current epoch, which gets no more leases.
func (w *Watch) epochEnding(r Record) bool { return r.Epoch > 0 && w.Released == r.Epoch }

// epochReleased reports whether the primary itself has reported that release (rule R9). The mirror's report proves
// nothing: the primary may have booted since from a disk that lacks the release, and may be serving again.
func (w *Watch) epochReleased(r Record) bool { return w.epochEnding(r) && !w.releaseRelayed }

// SeenOf returns a host's latest report, its age, and whether the host has reported to this leader.
func (w *Watch) SeenOf(r Record, h HostID, now Instant) (Report, time.Duration, bool) {
	s := w.lastKnown(r, h)
	return s.Report, now.Sub(s.At), s.Heard
}
