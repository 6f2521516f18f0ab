package pair

import (
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// Member is one host's half of a pair: its name and the details that its agent has announced.
type Member struct {
	Host     HostID
	Instance string // the database instance, as named in the agent's configuration

	// The agent announces these fields, so they are empty until it first connects. The primary's LinkAddress is
	// also empty until it has learned of a replaced mirror.
	LinkAddress    string // host:port of the agent's partner link
	ServiceAddress string // host:port where clients and the partner's instance reach the database
	Engine         string // postgres, sqlserver, mariadb, demo
	SystemID       string // identity of the database both copies must share
	Place          Place  // the host's location
}

// Pause records who paused automatic decisions, and why.
type Pause struct {
	By     string
	Reason string
}

// Procedure is a running multi-step operation, such as a switchover. It is part of the record so that a new
// leader resumes it (rule R13).
type Procedure struct {
	ID     string
	Kind   ProcedureKind
	Step   ProcedureStep
	Epoch  protocol.Epoch // the epoch that it ends; an abort or a late step for another epoch is refused
	Target HostID
	// Timeout bounds the current step. Deadlines are counted by the leader from when it first saw the step;
	// they never enter the log.
	Timeout time.Duration
	// AcceptLoss waives the precondition on the right, but never a wait (R5, R14).
	AcceptLoss bool
	// HostOff is the host that the operator has confirmed, by name, to be off or isolated from its clients (R14).
	HostOff HostID
	// Off lists the members that the promotion of a replica takes to be off, and Fence those of them that the operator
	// has left to the fencing command (R21).
	Off, Fence []HostID
	// Limits are the labels that a pair must have for the operator to have rights on it; empty: all pairs.
	Limits []string
	// Run identifies the run of the target's database that a restart must stop.
	Run string
	// Campaign is the id of the campaign that started the procedure, if any.
	Campaign string
	By       string
	Reason   string
	Started  int64 // wall-clock milliseconds of the leader that started it, for display only

	Upgrade       UpgradeOptions
	RollbackCause string // why an upgrade is at StepRollback

	// LeavesSick marks a switchover that the witness began because the primary's disk is sick.
	LeavesSick bool
	// AcceptDiscard is set if the operator has accepted the loss of the primary's [LocalData].
	AcceptDiscard bool
}

// formatTitle names the procedure in the history. See [Record.Apply] before changing the wording.
func (p *Procedure) formatTitle() string {
	switch {
	case p.Kind == KindReclone:
		return fmt.Sprintf("reclone of %s", p.Target)
	case p.Upgrade.CheckOnly:
		return fmt.Sprintf("upgrade check for version %d", p.Upgrade.Version)
	case p.Kind == KindUpgrade:
		return fmt.Sprintf("upgrade to version %d", p.Upgrade.Version)
	}
	return fmt.Sprintf("%v to %s", p.Kind, p.Target)
}

// Outcome is the result of a procedure. The record keeps the latest outcome for clients that wait on a
// procedure's id.
type Outcome struct {
	Procedure Procedure
	Done      bool // false: aborted or failed
	Reason    Reason
	Detail    string
	Ended     int64 // wall-clock milliseconds, for display only
}

// Record is the replicated state of a pair, the same on every node.
type Record struct {
	ID       ID
	Name     string
	Stage    Stage
	Revision protocol.Revision
	Epoch    protocol.Epoch
	Primary  HostID
	Mirror   HostID
	Members  [2]Member
	Right    Right
	Mode     Mode
	Pause    Pause
	Policy   Policy
	// LongestLease is the longest length of a lease that may be outstanding (rule R12).
	LongestLease time.Duration
	Procedure    *Procedure // nil when nothing is under way; never changed in place
	Last         *Outcome   // nil before the first procedure ended; never changed in place
	Shared       *Shared    // nil if nothing was ever set for both hosts
	Former       *Shared    // the previous Shared while a change is on trial; otherwise nil
	Cost         *Cost      // of the last change of primary; nil before the first; never changed in place
	Drill        *Drill     // nil when none is under way; never changed in place
	Drilled      int64      // wall-clock milliseconds at which the last drill began; 0: none ever did
	DrillDone    bool       // the last finished drill succeeded
	// Changed is the wall-clock time, in milliseconds, of the last accepted command, for display only.
	Changed int64
	// EpochChanged is the wall-clock time, in milliseconds, at which the present epoch was committed.
	EpochChanged int64

	Replicas *Replicas
	// SiteStandby is the replica whose site lease the primary needs; empty: the pair is not site-armed (rule R23).
	SiteStandby HostID

	// Upgraded is set from when the primary is told to open a new major version. See [Record.IsOutdated].
	Upgraded Upgraded
	// RecloneWithdrawn is the revision that withdrew an order to clone the mirror; 0 once the pair is armed again.
	RecloneWithdrawn protocol.Revision

	// Marks is how far the pair got, as last logged (rule R27). It also advances without a new revision.
	Marks lineage.Marks

	// LeftSick is when the last procedure with LeavesSick began, in wall-clock milliseconds; 0: never.
	LeftSick int64
}

// Member returns the half of the pair on that host.
func (r Record) Member(h HostID) (Member, bool) {
	for _, m := range r.Members {
		if m.Host == h {
			return m, true
		}
	}
	return Member{}, false
}

// Partner returns the other host of the pair.
func (r Record) Partner(h HostID) HostID {
	switch h {
	case r.Members[0].Host:
		return r.Members[1].Host
	case r.Members[1].Host:
		return r.Members[0].Host
	default:
		return ""
	}
}

// knowsMirror reports whether the primary's agent has learned which host is its mirror. Until then the former
// mirror may grant it leases, and that host may not know of a promotion (rule R16).
func (r *Record) knowsMirror() bool {
	m, _ := r.Member(r.Primary)
	return m.LinkAddress != ""
}

// memberIndex returns a host's index in Members and in Watch.Seen, or -1 if it is not a member.
func (r *Record) memberIndex(h HostID) int {
	for i, m := range r.Members {
		if m.Host == h {
			return i
		}
	}
	return -1
}

// Armed reports whether the record permits a promotion.
func (r Record) Armed() bool {
	return r.Stage == StageReady && r.Right == RightLeased && r.Mode == ModeAutomatic
}
