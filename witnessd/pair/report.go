package pair

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// Request is a change to the right that a primary's agent requests (rule R8).
type Request int

// The requests of an agent.
const (
	RequestNone Request = iota
	RequestArm
	RequestExpose
)

// SiteRequest is a change to the site standby that a primary's agent requests (rule R23).
type SiteRequest int

// The site requests.
const (
	SiteRequestNone SiteRequest = iota
	SiteRequestArm
	SiteRequestDisarm
)

// ReplicaLag holds ages at the time of a replica's report, on its own clock. Zero means unknown.
type ReplicaLag struct {
	Replayed time.Duration // readers see every commit that is older than this
	Missing  time.Duration // the oldest commit that it is known to lack on disk is at least this old; 0 also if none
	Contact  time.Duration // since the primary's agent last reported to it that it serves
}

// Engine is the part of a database instance's state, as observed by its agent, that verdicts depend on.
type Engine struct {
	SystemID string
	// Timeline counts the promotions in the data's history, and Position is the end of the data on it; 0: unknown.
	Timeline, Position uint64
	History            *lineage.History // nil: unknown, or the agent or engine reports none
	Stopped            bool             // the server is not running
	Primary            bool             // the server runs as a primary, whatever the record says
	Following          bool             // mirror: is replicating now
	Promotable         bool
	NotPromotable      string // the reason if Promotable is false
	// MirrorDetached is set on a primary that holds commits for a mirror that receives nothing. It affects
	// estimates, predictions and rolling operations, but never prevents a failover.
	MirrorDetached bool
	// LossBound is the longest time span of acknowledged commits that the mirror may lack if the primary stops
	// without a release; 0 if the engine holds commits.
	LossBound    time.Duration
	NeedsRelease bool          // mirror: promotion requires a release or an accepted loss
	ServeIn      time.Duration // expected time from promotion to service; 0: immediate or unknown
	Watched      bool          // the agent only monitors the instance
	Run          string        // identifies this run of the process; empty: not running or not reported
	Commits      string        // primary: held (synchronous), alone (asynchronous) or unknown
	// Lacks is the age of the oldest commit that the mirror lacks, according to the primary; 0: not reported.
	// LacksMore marks it as a lower bound.
	Lacks     time.Duration
	LacksMore bool
	Warning   string // what an operator should fix; blocks only drills and failbacks
	// Each of these is the text of the most severe warning of its kind; empty: there is none.
	NotReady          string // a failed readiness check
	SwitchoverBlocked string // a failed check of what a switchover needs
	RestartBlocked    string // why the database would not start again
	ReconnectBlocked  string // why the partner would refuse a new replication connection
	RejoinBlocked     string // why a rewind or a clone could fail; not counted in Warning
	Critical          string // a critical warning
	// OnlyTimedOut is set if every warning behind NotReady and SwitchoverBlocked is one that a sick disk can cause.
	OnlyTimedOut bool
	// Risk is a critical warning that refuses no operator's request: a guarantee lacks something, such as a fence, or the
	// link or the CPU is sick. It is not counted in Critical, because only the condition may depend on it.
	Risk string
	// TablesLeft and SlotsLeft are the warnings of a primary with unlogged tables, empty or not, and with logical slots
	// that do not fail over. SlotsMissing is that of a mirror without a usable copy of a slot that should.
	TablesLeft, SlotsLeft, SlotsMissing string
	// Durability is what the warnings say about acknowledged rows.
	Durability protocol.DurabilityFindings

	// MaxReplicas is how many replicas the instance could feed. ReplicaLimit explains why not more.
	MaxReplicas  int
	ReplicaLimit string
}

// showsData reports whether the instance is known to hold a database.
func (e *Engine) showsData() bool { return e.SystemID != "" || !e.History.End().IsZero() }

// holding returns what the copy holds, for a comparison that ignores epochs and growth.
func (e *Engine) holding() lineage.Holding {
	return lineage.Holding{History: e.History, Timeline: e.Timeline, Position: e.Position, Stopped: e.Stopped}
}

// isOtherDatabase reports whether both instances know their identity, and the two differ.
func (e Engine) isOtherDatabase(than *Engine) bool {
	return e.SystemID != "" && than.SystemID != "" && e.SystemID != than.SystemID
}

// Report is an agent's state for one pair in one heartbeat. It describes the host at the time of sending and
// carries no decision.
type Report struct {
	Host  HostID
	Start string // identifies this start of the agent
	// Sequence increases with each report of this start. Reports can arrive out of order, because an agent sends
	// through all nodes when responses are late.
	Sequence uint64
	// TermHeard is the term of the latest response that this start has received. If it is not the leader's term,
	// the reported promise or release may be outdated (rule R5).
	TermHeard Term
	// Interval is the longest time until the next report; 0: a third of the lease.
	Interval time.Duration
	Urgent   bool // clients depend on the witness, or soon may

	// The sender's identity (rule R17).
	Incarnation        string  // identifies this boot of this machine
	Address            string  // source address, for display
	Established        bool    // a leader or the partner has accepted this incarnation before
	Duplicate          bool    // the machine has concluded that it is a copy of the host
	PartnerIncarnation string  // the partner's incarnation, if seen within a lease
	PartnerUnknown     bool    // the agent has just started and has had no contact with the partner yet
	Challenge          Instant // echoed from the latest Answer

	// The epoch file (rule R7).
	FileKnown          bool
	Epoch              Epoch
	EpochPrimary       HostID
	Revision           Revision
	LongestLease       time.Duration
	Released           Epoch // highest epoch that this host released
	ReleasedEverything bool  // the mirror had every commit at that release
	Override           bool  // Epoch was begun by an operator on EpochPrimary, not by the witness (rule R18)

	// PartnerReleased is the highest epoch that the partner is known to have released.
	PartnerReleased           Epoch
	PartnerReleasedEverything bool // only earlier releases read it

	AskLease        bool
	Request         Request
	RequestRevision Revision
	RequestCause    string

	Promise      time.Duration // time left on the lease that this host granted the primary; 0: none
	HearsPartner bool          // the partner's agent answered within one lease
	Serving      bool          // lets clients write as primary of Epoch
	Starting     bool          // the agent has yet to check the database, so what Serving and Engine deny is unknown
	Unmanaged    bool          // confirms a removal: the agent no longer manages the instance
	OtherRight   bool          // a right or a promise is outstanding under another pair id (R16)
	FenceLevel   string        // kernel, gate, watchdog, none; release 0.5.0: engine
	FenceNote    string        // why no stronger fence is in force; empty at level kernel
	Watchdog     bool          // a watchdog kills the agent or resets the host if the agent hangs
	Complaint    string        // the error that keeps the host from its role, with a remedy; may be empty
	Member       Member        // the details that the agent announces
	Engine       Engine
	Shared       SharedState
	Drill        DrillReport
	Health       hosthealth.Verdict

	ShuttingDown   bool // the host is shutting down
	AskSwitchover  bool // primary: because its host is shutting down
	MirrorOptional bool // primary: commits are released because the mirror's host is drained or shutting down

	Sole        bool // primary: it relies on a sole right, and has not asked to arm
	CommitsWait bool // primary of a strict pair: no mirror acknowledges commits
	Drained     bool // replica: its host is drained; the leader fills this in

	// The epoch file of a pair with replicas. EpochHosts lists all hosts, in any role (rule R25). EpochMirror is also
	// set without replicas, except by earlier releases.
	EpochMirror HostID
	EpochHosts  *Replicas
	Followed    Epoch // the latest epoch in which the copy was the primary, or was compared with it and replicated

	PrimaryPosition uint64 // replica: the primary's last known position in Epoch; 0: unknown
	Lag             ReplicaLag

	// Site failover (rule R23).
	StopsIfFrozen bool          // a watchdog stops the database within one lease if the agent hangs
	SiteRequest   SiteRequest   // for RequestRevision
	SiteStandby   HostID        // the host that SiteRequestArm names
	SitePromise   time.Duration // replica: time left on the last site lease that it granted

	// LacksMark is set if the copy is proved to lack a commit that was acknowledged (rule R27). That is normal for a
	// standby that commits do not wait for. A primary, or the mirror of an armed pair, is then older than the pair.
	LacksMark bool
	// KeepsCommits is set on a standby that does not rejoin, because the primary lacks such a commit (rule R28).
	KeepsCommits bool
	// OnlyMarksChecked is set on a standby that has not caught up since its agent started or its server stopped.
	// It outlasts a promotion.
	OnlyMarksChecked bool
	Marks            lineage.Marks
	Examination      lineage.Examination

	Checkpoint             protocol.TaskCheckpoint // primary: before its handover
	LocalData              *LocalData              // nil: the engine has none, or the agent is of 0.5.0
	Task                   protocol.TaskResult
	CanReclone, CanUpgrade bool // the agent and its engine support these procedures

	// Shown is the host's full report in the caller's own format, for display. This package never reads it, so
	// display-only data needs no field above.
	Shown any
	// HungFor is how long the database has not responded or has completed no commit. Safety does not depend on it.
	HungFor time.Duration
}
