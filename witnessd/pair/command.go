package pair

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// Command is a proposed change to one pair's record. It carries the revision and the term on which it was
// decided, and Apply refuses it if either has changed (rule R6).
type Command struct {
	Pair     ID
	Revision protocol.Revision
	Term     Term
	// At is the leader's wall clock in milliseconds, for the history only; Apply never lets it go backwards.
	At   int64
	Body Body
	// Marks is merged into the record if the command is accepted.
	Marks lineage.Marks
}

// Body is the change that a command makes. Only the types below implement it.
type Body interface{ isBody() }

// Create creates a pair in StageForming.
type Create struct {
	Name    string
	Members [2]Member
	Primary HostID
	Mode    Mode
	Policy  Policy
	By      string
}

// Announce records the addresses, engine and location that a host's agent reports.
type Announce struct{ Member Member }

// Begin completes StageForming. It starts the first epoch, with a sole right (rule R16).
type Begin struct{}

// Arm makes the right leased, at the primary's own request (rule R8).
type Arm struct{ Host HostID }

// Expose makes the right sole, at the primary's own request (rule R8).
type Expose struct {
	Host  HostID
	Cause string
}

// Promote makes the mirror the primary of a new epoch. Whether the right is sole or leased does not change.
type Promote struct {
	To HostID
	// Procedure is the running procedure's id, or that of the failover which this command starts.
	Procedure string
	// Forced is set if commits may be lost. The command is then refused unless the procedure accepts loss.
	Forced bool
	Cause  string
	Impact *Impact // the cost so far; nil if a drill measures it
	Reason Reason  // Cause as a code; empty in entries that older releases stored
}

// Reinstate re-promotes the same primary in a new epoch (rule R9).
type Reinstate struct{ Cause string }

// SetMode pauses, resumes or observes. Every mode but automatic makes the right sole; automatic leaves the
// right as it is, because only the primary's own request arms (rule R8).
type SetMode struct {
	Mode  Mode
	Pause Pause
}

// SetPolicy changes the policy. A longer lease counts from now on as outstanding (rule R12).
type SetPolicy struct {
	Policy Policy
	By     string
}

// LowerLongest lowers the longest outstanding lease to the policy's (rule R12).
type LowerLongest struct{ To time.Duration }

// StartProcedure begins a procedure.
type StartProcedure struct{ Procedure Procedure }

// StepProcedure moves a procedure to its next step.
type StepProcedure struct {
	ID      string
	Step    ProcedureStep
	Timeout time.Duration
	Cause   string
}

// EndProcedure ends a procedure, successfully or not.
type EndProcedure struct {
	ID     string
	Done   bool
	Reason Reason
	Detail string
	// LossUnknown withdraws the upper bound on what the procedure's promotion loses.
	LossUnknown bool
}

// ReplaceMirror replaces the mirror's host and starts a new epoch. The right must be sole (rule R16).
type ReplaceMirror struct {
	Member Member
	By     string
}

// Remove makes the record a tombstone (rule R16).
type Remove struct{ Cause string }

// Restore marks the pair after a restore of the witness and opens a new generation (rule R15).
type Restore struct{ Generation uint64 }

// Adopt ends the wait after a restore. The primary of the highest reported epoch gets the next epoch, with a sole
// right (rule R15).
type Adopt struct {
	Epoch   protocol.Epoch
	Primary HostID
	Cause   string
	// Override adopts an epoch that a host started by break glass. It is allowed in any stage (rule R18).
	Override bool
	// If Mirror is not empty, it and Replicas are the other hosts of that epoch (rule R25).
	Mirror   HostID
	Replicas *Replicas
}

// Note adds a fact to the history (observe mode, suspended decisions, hooks, outages). It changes nothing that
// decisions depend on, so it does not raise the revision.
type Note struct {
	Kind   FactKind
	Cause  string
	Host   HostID  // the host concerned; empty: the primary
	Impact *Impact // the cost of an outage, stored as Record.Cost; with FactCommitsSaved, a correction
}

// Share replaces the settings and pg_hba.conf rules of both hosts. The change is on trial until SettleShared.
type Share struct {
	Settings []Setting
	Logins   []string
	By       string
}

// SettleShared keeps the change that is on trial, or rolls it back on both hosts.
type SettleShared struct {
	Keep  bool
	Cause string
}

// StartDrill begins a drill.
type StartDrill struct{ Drill Drill }

// StepDrill moves a drill to its next step.
type StepDrill struct {
	ID      string
	Step    DrillStep
	Trouble *DrillFailure
	Cause   string
}

// EndDrill ends a drill, successfully or not. Measured holds the results as JSON and is covered by the hash chain.
type EndDrill struct {
	ID       string
	Done     bool
	Detail   string
	Measured string
}

// SetReplica adds a replica, or changes Spare and Delay of an existing one.
type SetReplica struct {
	Replica Replica
	By      string
}

// RemoveReplica removes a replica.
type RemoveReplica struct {
	Host HostID
	By   string
}

// ExchangeMirror makes a replica the mirror and the mirror a spare, in a new epoch (rule R20). It completes a
// procedure of KindExchange, if one is under way.
type ExchangeMirror struct {
	Host  HostID
	Cause string
}

// PromoteReplica makes the procedure's target the primary of a new epoch, with a sole right (rules R21, R24).
type PromoteReplica struct {
	To, Mirror HostID
	Cause      string
	Impact     *Impact
}

// ArmSite names the site standby, at the primary's own request (rule R23).
type ArmSite struct{ Standby HostID }

// DisarmSite frees the primary from the site lease, and forbids a site failover.
type DisarmSite struct{ Cause string }

func (SetReplica) isBody()     {}
func (RemoveReplica) isBody()  {}
func (ExchangeMirror) isBody() {}
func (PromoteReplica) isBody() {}
func (ArmSite) isBody()        {}
func (DisarmSite) isBody()     {}
func (Create) isBody()         {}
func (Announce) isBody()       {}
func (Begin) isBody()          {}
func (Arm) isBody()            {}
func (Expose) isBody()         {}
func (Promote) isBody()        {}
func (Reinstate) isBody()      {}
func (SetMode) isBody()        {}
func (SetPolicy) isBody()      {}
func (LowerLongest) isBody()   {}
func (StartProcedure) isBody() {}
func (StepProcedure) isBody()  {}
func (EndProcedure) isBody()   {}
func (ReplaceMirror) isBody()  {}
func (Remove) isBody()         {}
func (Restore) isBody()        {}
func (Adopt) isBody()          {}
func (Note) isBody()           {}
func (Share) isBody()          {}
func (SettleShared) isBody()   {}
func (StartDrill) isBody()     {}
func (StepDrill) isBody()      {}
func (EndDrill) isBody()       {}

// MovesEpoch reports whether a command changes the epoch. No lease is granted between the decision on such a
// command and its outcome (rule R3).
func MovesEpoch(b Body) bool {
	switch b.(type) {
	case Begin, Promote, Reinstate, ReplaceMirror, Remove, Adopt, ExchangeMirror, PromoteReplica:
		return true
	default:
		return false
	}
}
