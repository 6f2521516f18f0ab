package pair

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// Event is an input to [Step]. Only the types below implement it.
type Event interface{ isEvent() }

// ReportReceived carries a host's report. It is passed by pointer because it is large and thousands arrive per
// second.
type ReportReceived struct {
	Report  Report
	Receipt Instant // when the leader received the report, never when a relay did (R1)
}

// HooksReported carries the results of a host's hooks, oldest first. The host repeats them in each heartbeat
// until the leader confirms that they are recorded. No decision depends on them.
type HooksReported struct {
	Host  HostID
	Start string // identifies the start of the agent
	Hooks []Hook
}

// Confirmed reports that a quorum round trip, started after Receipt, has succeeded in this term. The heartbeat
// may now be answered (rule R2).
type Confirmed struct {
	Host        HostID
	Receipt     Instant
	AskLease    bool
	Incarnation string // of the host, as in its Report
}

// Applied reports that a command was applied. The record passed to Step already includes the command.
type Applied struct {
	Before Record
	Body   Body
}

// Dropped reports that the pending command was not applied and never will be.
type Dropped struct{}

// Tick is the passing of time.
type Tick struct{}

// Refresh asks for recent reports of both hosts, see [Watch.ReportsCurrent].
type Refresh struct{}

// Admitted reports that the pair's wait for a slot is over, see [StepLimited].
type Admitted struct{}

// AdminCall delivers an operator's request. Token is returned in the resulting Reply or Propose.
type AdminCall struct {
	Token uint64
	// Revision and Epoch are the values on which the operator based the request; zero skips the check.
	Revision protocol.Revision
	Epoch    protocol.Epoch
	Request  AdminRequest
}

// FenceDone is the outcome of the fencing command that RunFence asked for.
type FenceDone struct {
	Procedure string
	OK        bool
	Detail    string
}

func (*ReportReceived) isEvent() {}
func (HooksReported) isEvent()   {}
func (Confirmed) isEvent()       {}
func (Applied) isEvent()         {}
func (Dropped) isEvent()         {}
func (Tick) isEvent()            {}
func (Refresh) isEvent()         {}
func (Admitted) isEvent()        {}
func (AdminCall) isEvent()       {}
func (FenceDone) isEvent()       {}

// SwitchoverRequest asks for a planned change of primary.
type SwitchoverRequest struct {
	Target   HostID // empty: the mirror
	Campaign string // see Procedure
	By       string
	Reason   string
	// AcceptWarnings waives the precondition that the mirror has no critical warning.
	AcceptWarnings bool
	AcceptDiscard  bool // see Procedure
	LeavesSick     bool // see Procedure
}

// ForcedFailoverRequest asks for a forced failover (rule R14).
type ForcedFailoverRequest struct {
	AcceptLoss bool
	HostOff    HostID   // the host that the operator confirms to be off; empty: none
	CanFence   bool     // a fencing command is configured and may be run against the primary's host
	Spared     string   // why a configured fencing command may not be run; for display
	Limits     []string // see Procedure
	By         string
	Reason     string
	// Target is the mirror, if the operator has named it. It is then promoted even if another copy has more (rule R29).
	Target HostID
}

// RemoveRequest asks for the removal of the pair (rule R16).
type RemoveRequest struct {
	HostOff HostID
	By      string
	Reason  string
}

// RestartRequest asks for a restart of both databases.
type RestartRequest struct {
	Interrupt bool   // restart the primary in place, with write downtime
	Campaign  string // see Procedure
	By        string
	Reason    string
	// AcceptWarnings and AcceptDiscard are as in SwitchoverRequest.
	AcceptWarnings, AcceptDiscard bool
	// Replica restarts only that replica's database.
	Replica HostID
}

// DrillRequest asks for a drill.
type DrillRequest struct {
	Degree        Degree
	By            string
	Reason        string
	AcceptDiscard bool // see Procedure
}

// StopDrillRequest aborts the running drill. A change of primary that has started still completes.
type StopDrillRequest struct{ By string }

// WaiveEpochFileRequest confirms, after a restore, that the host's epoch file is permanently lost (rules R14,
// R15).
type WaiveEpochFileRequest struct {
	Host HostID
	By   string
}

// CommandRequest asks for a command that needs no procedure: pause, resume, policy, another mirror.
type CommandRequest struct{ Body Body }

// AddReplicaRequest adds a replica, or changes the options of an existing one.
type AddReplicaRequest struct {
	Replica Replica
	Report  *Report // what the host's agent currently reports of that instance; nil: nothing
	By      string
}

// ExchangeRequest makes a replica the mirror (rule R20).
type ExchangeRequest struct {
	Host     HostID
	Campaign string // see Procedure
	By       string
	Reason   string
}

// PromoteReplicaRequest forces the promotion of a replica (rule R21). Its fields are as in ForcedFailoverRequest, but
// concern both members. With the primary as its target, it lets a primary that is older than the pair open.
type PromoteReplicaRequest struct {
	Target     HostID
	AcceptLoss bool
	HostsOff   []HostID
	CanFence   bool
	Spared     string
	Limits     []string
	Campaign   string
	By         string
	Reason     string
	// RequireBest is set if a campaign has chosen the target. No other copy may then be known to have more (rule R29).
	RequireBest bool
}

// RecloneRequest replaces the data of the mirror or a replica.
type RecloneRequest struct {
	Host   HostID
	By     string
	Reason string
}

// UpgradeRequest starts a major upgrade.
type UpgradeRequest struct {
	UpgradeOptions
	By            string
	Reason        string
	AcceptDiscard bool // see Procedure
}

// DecideUpgradeRequest continues an upgrade that is on hold, or rolls it back.
type DecideUpgradeRequest struct {
	Procedure string
	Rollback  bool
	By        string
}

// Action is an output of [Step] that the leader must execute. Only the types below implement it.
type Action interface{ isAction() }

// Answer replies to a request of Host: with the record, and with a lease if Lease is not zero.
type Answer struct {
	Host  HostID
	Lease time.Duration
	// Refused is the reason why a requested lease was not granted.
	Refused Reason
	// Mute means that the response must not include the record either (rules R15, R17).
	Mute bool
	// IncumbentAge is set with ReasonDuplicateHost. It is the age of the latest proof that the incumbent runs; 0:
	// no proof.
	IncumbentAge time.Duration
	// PartnerIncarnation is the incarnation that holds the partner's host name; empty: none (rule R17).
	PartnerIncarnation string
	// Challenge is a value that the host must echo to prove that it still runs; 0: no proof is needed.
	Challenge Instant
	// SiteCandidate is as returned by [SiteCandidate], for the primary only.
	SiteCandidate HostID
	// Task is the host's part in a reclone or an upgrade.
	Task  protocol.TaskOrder
	Marks lineage.Marks
	// LocalDataCheck is for the primary only.
	LocalDataCheck LocalDataCheck
}

// Propose puts a command into the log. Token is not zero if an operator waits for the outcome.
type Propose struct {
	Command Command
	Token   uint64
}

// Reply answers an operator's request that results in no command.
type Reply struct {
	Token   uint64
	Refusal *Refusal // nil on success
}

// Nudge asks a host's agent to send a heartbeat now; it carries no decision (rule R13).
type Nudge struct{ Host HostID }

// RunFence runs the configured fencing command against Host and reports by FenceDone.
type RunFence struct {
	Procedure string
	Host      HostID
}

func (Answer) isAction()   {}
func (Propose) isAction()  {}
func (Reply) isAction()    {}
func (Nudge) isAction()    {}
func (RunFence) isAction() {}
