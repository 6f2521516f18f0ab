package protocol

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/internal/protocol/timing"
)

// Report is an agent's state for one pair in one heartbeat. It describes the host at the time of sending and carries no
// decision. Agent, witness and simulations share it, so a new field needs only its place here, in the schema, and in
// wire.EncodeReport and wire.DecodeReport. The database's state travels beside it.
type Report struct {
	Pair   string // empty while the agent knows of no pair for the instance
	Urgent bool   // clients depend on the witness, or soon may

	// The sender's identity (rule R17).
	Established        bool   // a leader or the partner has accepted this incarnation before
	Duplicate          bool   // the machine has concluded that it is a copy of the host
	PartnerIncarnation string // the partner's incarnation, if seen within a lease
	PartnerUnknown     bool   // the agent has just started and has had no contact with the partner yet
	Challenge          uint64 // echoed from the witness's latest answer

	// The epoch file (rule R7).
	FileKnown          bool
	Epoch              Epoch
	EpochPrimary       string
	EpochMirror        string      // may be empty if an earlier release has written the file
	EpochHosts         []EpochHost // all hosts, in any role, if the pair has replicas (rule R25); read-only
	Revision           Revision
	LongestLease       time.Duration
	Released           Epoch // highest epoch that this host released
	ReleasedEverything bool  // the mirror had every commit at that release
	Override           bool  // Epoch was begun by an operator on EpochPrimary, not by the witness (rule R18)
	// Followed is the latest epoch in which the copy was the primary, or was compared with it and replicated.
	Followed Epoch

	// PartnerReleased is the highest epoch that the partner is known to have released.
	PartnerReleased           Epoch
	PartnerReleasedEverything bool // for display

	AskLease        bool
	Request         Request
	RequestRevision Revision
	RequestCause    string

	Promise      time.Duration // time left on the lease that this host granted the primary; 0: none
	HearsPartner bool          // the partner's agent answered within one lease
	Serving      bool          // lets clients write as primary of Epoch
	ServesFor    time.Duration // time left on the write lease; negative: no deadline
	Unmanaged    bool          // confirms a removal: the agent no longer manages the instance
	Complaint    string        // the error that keeps the host from its role, with a remedy; may be empty
	Health       hosthealth.Verdict
	// HungFor is how long the database has not responded or has completed no commit. Safety does not depend on it.
	HungFor time.Duration

	ShuttingDown   bool // the host is shutting down
	AskSwitchover  bool // primary: because its host is shutting down
	MirrorOptional bool // primary: commits are released because the mirror's host is drained or shutting down

	Sole            bool   // primary: it relies on a sole right, and has not asked to arm
	CommitsWait     bool   // primary of a strict pair: no mirror acknowledges commits
	PrimaryPosition uint64 // replica: the primary's last known position in Epoch; 0: unknown

	// Site failover (rule R23).
	SiteRequest SiteRequest   // for RequestRevision
	SiteStandby string        // the host that SiteRequestArm names
	SitePromise time.Duration // replica: time left on the last site lease that it granted

	Marks lineage.Marks
	// LacksMark is set if the copy is proved to lack a commit that was acknowledged (rule R27). That is normal for a
	// standby that commits do not wait for. A primary, or the mirror of an armed pair, is then older than the pair.
	LacksMark bool
	// KeepsCommits is set on a standby that does not rejoin, because the primary lacks such a commit (rule R28).
	KeepsCommits bool
	// OnlyMarksChecked is set on a standby that has not caught up since its agent started or its server stopped, and
	// outlasts a promotion. Its data may have gone back by less than the lag of the marks.
	OnlyMarksChecked bool

	Task TaskResult

	HostState
}

// HostState is the part of a report that the agent measures outside its lease rules. A change is reported at once,
// except in Lag, Delays and GateSessions.
type HostState struct {
	Starting   bool // the agent has yet to check the database, so what the report denies is unknown
	OtherRight bool // a right or a promise is outstanding under another pair id (rule R16)

	FenceLevel    string // kernel, gate, watchdog, none; release 0.5.0: engine
	FenceNote     string // why no stronger fence is in force, with a remedy; empty at level kernel
	Watchdog      bool   // a watchdog kills the agent or resets the host if the agent hangs
	StopsIfFrozen bool   // a watchdog stops the database within one lease if the agent hangs (rule R23)

	CanReclone, CanUpgrade bool // the engine supports these procedures

	Lag         ReplicaLag
	Examination lineage.Examination
	Checkpoint  TaskCheckpoint // primary: before its handover
	LocalData   *LocalData     // nil: the engine has none, or the agent is of 0.5.0

	// No decision depends on the rest.
	Delays       timing.Delays
	GateAddress  string // where clients reach the gate; empty if there is none
	GateSessions uint32 // open client connections at the gate
	SessionsCut  SessionsCut
}

// EpochHost is a host in an epoch file. It has no addresses, because each host announces its own.
type EpochHost struct {
	Host, Instance string
	Spare          bool          // it may become the mirror without an operator; set for the primary and the mirror too
	Delay          time.Duration // how long it waits before it applies a commit
}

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

// LocalData lists what only the primary has: a change of primary loses it, and any other stop loses the tables.
type LocalData struct {
	Tables, Slots []string // unlogged tables that have rows, and logical slots that would stay behind
	Incomplete    bool     // there may be more
	HasUnlogged   bool     // there are unlogged tables, also if they are empty or disposable
	Err           string   // why the look has failed
	// DisposableTables is the policy under which the look was made.
	DisposableTables string
	// Check is the ID of the witness's check that this answers; empty: it is a periodic result, or there is none yet.
	Check string
}

// IsEmpty reports whether nothing was found.
func (d *LocalData) IsEmpty() bool { return len(d.Tables) == 0 && len(d.Slots) == 0 }

// SessionsCut counts the client sessions that the handover of an epoch has ended. It is zero if that is unknown.
type SessionsCut struct {
	Epoch          Epoch
	Sessions, Busy uint32
}
