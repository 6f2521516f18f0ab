package lease

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// Event is an input to [Step]. Only types of this package implement it.
type Event interface{ isEvent() }

// WitnessResponse is the witness's response to a heartbeat of this start. It carries the record and possibly a
// lease.
type WitnessResponse struct {
	Sent     Instant // when the request was sent; the lease counts from here (rule R1)
	Term     uint64
	Forming  bool
	Revision protocol.Revision
	Epoch    protocol.Epoch
	Primary  string
	Mirror   string
	Right    Right
	// Automatic is set if the pair's mode allows the primary to arm.
	Automatic bool
	Timing    Timing
	Longest   time.Duration
	Ask       Order          // the running procedure's order to the primary
	AskEpoch  protocol.Epoch // the epoch that the procedure ends
	Peer      Peer
	Name      string
	Lease     time.Duration // granted for Epoch; 0: none
	Refused   string
	Released  protocol.Epoch // highest epoch that the witness knows to be released
	// Restart is the run of this host's database that a restart procedure wants stopped; empty: none.
	Restart string
	// MirrorDrained asks the primary to release commits and not to arm: the mirror's host may be switched off.
	MirrorDrained bool
	// PartnerIncarnation is the incarnation that holds the partner's name at the witness; empty: none (rule R17).
	PartnerIncarnation string
	// Challenge must be echoed in reports to prove that this incarnation still runs; 0: no proof is needed.
	Challenge uint64
	// ReportInterval is how often a host reports while it is not urgent; 0: at every heartbeat.
	ReportInterval time.Duration

	Hosts  *Roster // nil if the pair has no replicas; a replica's Peer is the primary
	Strict bool    // commits are never released (rule R26)
	Site   SiteOrder
	Task   protocol.TaskOrder
	Marks  lineage.Marks

	// LeaveSick is the pair's policy to leave a primary whose disk is sick.
	LeaveSick bool
	// MirrorLagTimeout is how long commits wait for a mirror that is behind but advances; 0: the default.
	MirrorLagTimeout time.Duration
	LocalData        LocalDataOrder
}

// WitnessLease is the lease and the challenge of a WitnessResponse whose revision is still being saved; see
// [State.NextRevision].
type WitnessLease struct {
	Sent  Instant
	Epoch protocol.Epoch
	Lease time.Duration
	// Challenge is echoed at once, or a primary whose state disk is full could not overrule a break glass (rule R18).
	Challenge uint64
	// Right, Ask and AskEpoch serve only to stop a primary whose disk is sick, which may never finish the save.
	Right    Right
	Ask      Order
	AskEpoch protocol.Epoch
}

// Contested reports that the witness refuses this incarnation because another incarnation holds the host's name.
type Contested struct {
	Sent         Instant       // when the request was sent
	IncumbentAge time.Duration // age of the latest proof that the other incarnation runs; 0: no proof
}

// Override is a break glass: an operator confirms that the partner is off and orders this host to serve alone
// (rule R18). It is ignored if [State.OverrideRefusal] returns a reason.
type Override struct{}

// PartnerResponse is the partner's response to a heartbeat of this start.
type PartnerResponse struct {
	Sent    Instant // when the request was sent (rule R1)
	Host    string
	Message PartnerMessage
}

// PartnerRequest is a heartbeat from the partner's agent. The ReplyPartner action answers it.
type PartnerRequest struct {
	Host    string
	Message PartnerMessage
}

// EngineObserved reports a successful health check of the database.
type EngineObserved struct{ Engine Observation }

// HealthJudged reports a new verdict on this host. It does not depend on a health check's answer.
type HealthJudged struct{ Verdict hosthealth.Verdict }

// ObservationFailed reports a failed health check of the database.
type ObservationFailed struct {
	// Answered is set if the database returned an error, for example because it is starting. A hung database does
	// not answer.
	Answered bool
	// Working is set if the check is only late: the database was seen to get work done meanwhile.
	Working bool
	Err     string // for display
}

// EngineExited reports that the database process exited without the agent having stopped it.
type EngineExited struct {
	Run     string // the run that exited; empty: unknown
	Reason  string
	Soon    bool // the process exited shortly after an operation had started it
	Stopped bool // the database was shut down cleanly from outside the agent
}

// EngineDone reports the result of an operation that a Do action started.
type EngineDone struct {
	Op           Op
	ID           uint64      // as in Do
	Engine       Observation // taken after the operation; without it the operation counts as failed
	Err          string
	Cut          bool // a fence interrupted the operation, which is no failure of the database
	Foreign      bool // the engine refused to touch data of another database
	Everything   bool // OpHandOver: the mirror has every commit
	Older        bool // OpPromote: the data lacks Do.Mark
	KeepsCommits bool // OpFollow: the engine refused to give up Do.Keep
}

// HandOverProgress reports that a handover is still preparing and has stopped nothing. A second event, with Over
// set, follows just before the handover stops the database, unless it is canceled first. If an engine sends
// neither event, the database counts as stopped from the start of the handover.
type HandOverProgress struct {
	ID   uint64 // as in Do
	Over bool
}

// Fenced reports that the fence has stopped service, because the lease expired or because of a Fence action.
type Fenced struct{ Why string }

// Forget reports that the pair was removed.
type Forget struct {
	// Superseded is set if another instance has become the primary. Any right of this one is outdated then, even if a
	// reverted partner renews it.
	Superseded bool
	// Unmanaged is set if the agent has recorded that the removal handed the database back. The record outlasts a
	// restart, which the right to serve does not.
	Unmanaged bool
}

// Tick is the passing of time.
type Tick struct{}

func (WitnessResponse) isEvent()   {}
func (WitnessLease) isEvent()      {}
func (PartnerResponse) isEvent()   {}
func (PartnerRequest) isEvent()    {}
func (EngineObserved) isEvent()    {}
func (ObservationFailed) isEvent() {}
func (HealthJudged) isEvent()      {}
func (EngineExited) isEvent()      {}
func (EngineDone) isEvent()        {}
func (HandOverProgress) isEvent()  {}
func (Fenced) isEvent()            {}
func (Forget) isEvent()            {}
func (Contested) isEvent()         {}
func (Override) isEvent()          {}
func (Tick) isEvent()              {}

// Action is an output of [Step]. The agent must execute actions in order.
type Action interface{ isAction() }

// Save writes and syncs the epoch file. If that fails, the agent must fence and exit, because it could not keep
// its promises across a restart.
type Save struct{ File File }

// Renew sets the deadline until which the fence admits clients. Endless means no deadline, because the right is
// sole.
type Renew struct {
	Epoch   protocol.Epoch
	Until   Instant
	Endless bool
}

// Fence stops service immediately.
type Fence struct{ Why string }

// Do cancels the running engine operation, if any, and starts Op. OpNone only cancels.
type Do struct {
	Op   Op
	ID   uint64 // returned in EngineDone, to tell this operation's result from that of a canceled one
	Peer Peer
	// Alone is set if this host has just become primary and will request exposure as soon as its database is up.
	Alone bool
	// InPlace marks an OpHandOver that only stops the database, with no other host taking over. Hooks and poolers
	// are not notified.
	InPlace bool
	// Switchover marks an OpHandOver that fails rather than stop the database for a mirror that is far behind.
	Switchover bool
	// KeepReleased marks an OpPromote that only introduces another mirror to a serving primary with a sole right.
	// Commits need not wait for that mirror.
	KeepReleased bool
	// Async marks the OpFollow of a replica, which must not acknowledge commits and applies them after Delay.
	Async bool
	Delay time.Duration
	// Verify marks an OpFollow that must compare the copy with the primary's history even if it is streaming.
	Verify bool
	// Task is what an OpTask does.
	Task protocol.TaskOrder

	// The remaining fields are as in engine.Peer (rules R27, R28).
	Mark         lineage.Point
	UsedTimeline uint64
	Keep         [3]lineage.Point
	Joined       bool
	LossAccepted bool
}

// SendWitness sends a heartbeat to the witness immediately.
type SendWitness struct{}

// SendPartner sends a heartbeat to the partner immediately.
type SendPartner struct{}

// ReplyPartner answers a PartnerRequest.
type ReplyPartner struct{ Message PartnerMessage }

// Note writes a message to the agent's log.
type Note struct {
	Text string
	Warn bool
}

func (Save) isAction()         {}
func (Renew) isAction()        {}
func (Fence) isAction()        {}
func (Do) isAction()           {}
func (SendWitness) isAction()  {}
func (SendPartner) isAction()  {}
func (ReplyPartner) isAction() {}
func (Note) isAction()         {}

// Op is an operation of the engine.
type Op int

// The operations. Package agent/engine defines what they do.
const (
	OpNone Op = iota
	OpFollow
	OpPromote
	OpHold
	OpReleaseCommits
	OpHandOver
	OpStop
	OpLetGo
	OpTask // a step of a reclone or an upgrade
)

// String names the operation.
func (o Op) String() string {
	return [...]string{
		"none", "follow", "promote", "hold commits", "release commits", "hand over", "stop", "let go", "maintenance",
	}[o]
}
