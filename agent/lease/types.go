package lease

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// Instant is a moment on this host's boot-time clock in nanoseconds. It is not a time.Time, so that no wall
// clock and no other machine's clock can be compared with it by accident.
type Instant int64

// Add returns the instant d later.
func (t Instant) Add(d time.Duration) Instant { return t + Instant(d) }

// Sub returns how much later t is than u.
func (t Instant) Sub(u Instant) time.Duration { return time.Duration(t - u) }

// Right is the kind of permission under which the primary accepts writes.
type Right int

// The rights a primary can hold.
const (
	RightUnknown Right = iota // this start has not received the record yet; treated as leased
	RightSole
	RightLeased
)

// String names the right.
func (r Right) String() string {
	switch r {
	case RightSole:
		return "sole"
	case RightLeased:
		return "leased"
	default:
		return "unknown"
	}
}

// Order is what the running procedure requires of this host.
type Order int

// The orders.
const (
	OrderNone     Order = iota
	OrderHandOver       // switchover: stop with every commit on the mirror, then release
	OrderRelease        // forced failover: stop and release, with every commit on the mirror if possible
	OrderWithhold       // forced failover without a release: grant no lease, let the others expire
	OrderUnmanage       // removal: stop managing the instance
	OrderExpose         // exchange of the mirror: expose, and do not arm
)

// isForced reports whether the order is part of a forced failover.
func (o Order) isForced() bool { return o == OrderRelease || o == OrderWithhold }

// Role is the current replication role of a database instance.
type Role int

// The roles of an instance.
const (
	RoleNone Role = iota
	RolePrimary
	RoleMirror
)

// String names the role.
func (r Role) String() string {
	switch r {
	case RolePrimary:
		return "primary"
	case RoleMirror:
		return "mirror"
	default:
		return "none"
	}
}

// Commits is a primary's replication mode.
type Commits int

// The replication modes. CommitsAlone is asynchronous replication.
const (
	CommitsUnknown Commits = iota
	CommitsHeld            // commits were observed to wait for the mirror
	CommitsAlone
)

// String names the mode.
func (c Commits) String() string {
	switch c {
	case CommitsHeld:
		return "held"
	case CommitsAlone:
		return "alone"
	default:
		return "unknown"
	}
}

// Timing is the part of a pair's policy that an agent acts on.
type Timing struct {
	Heartbeat     time.Duration
	Lease         time.Duration
	Guard         time.Duration
	MirrorTimeout time.Duration
}

// Scale adapts the limit of a health check to the profile: it grows in proportion to a lease above the default.
func (t Timing) Scale(limit time.Duration) time.Duration {
	const defaultLease = 3 * time.Second
	return max(limit, time.Duration(float64(limit)*(float64(t.Lease)/float64(defaultLease))))
}

// Peer is the partner's half of the pair, as its agent announced it.
type Peer struct {
	Host           string
	Instance       string
	LinkAddress    string
	ServiceAddress string
	SystemID       string
}

// File is the epoch file: the state that must survive a restart of the agent (rule R7). A change is on disk
// before the agent acts on it or reports it.
type File struct {
	Pair     string
	Name     string
	Epoch    protocol.Epoch // highest known epoch; 0 while the pair is forming
	Primary  string
	Mirror   string
	Revision protocol.Revision
	Longest  time.Duration  // longest lease that may be outstanding
	Released protocol.Epoch // highest epoch that this host released
	// ReleasedEverything is set if the mirror had every commit when Released was written.
	ReleasedEverything bool
	// Timing and Peer let an agent that starts while the witness is unreachable exchange heartbeats with its
	// partner. They confer no right.
	Timing Timing
	Peer   Peer
	// Override is set if Epoch was begun by an operator on its primary's host, not by the witness (rule R18).
	Override bool
	// Duplicate is set if this machine was found to be a copy of the host (rule R17).
	Duplicate bool
	// Recloned is the last procedure for which a clone was started.
	Recloned string
	Data     DataFile

	// The remaining fields are zero for a pair without replicas.
	Hosts *Roster
	// Followed is the latest epoch in which this copy was the primary, or was compared with it and replicated.
	Followed protocol.Epoch
	Site     SiteFile
}

// Observation is the result of one health check of the database. This host, its partner and the witness decide on
// it.
type Observation struct {
	Began          Instant // when the check began; no field is older
	Running        bool
	Run            string // differs after each start of the process
	Role           Role
	SystemID       string
	Timeline       uint64
	Position       uint64
	Replayed       uint64 // mirror: the position up to which changes are visible to queries
	MirrorAttached bool
	MirrorFlushed  uint64
	Commits        Commits
	Following      bool
	Writable       bool // mirror: clients must not reach it, not even to read
	Promotable     bool
	// MirrorReceiving is set if the mirror is not to blame for an unchanged MirrorFlushed, as in the middle of a large
	// transaction where positions count transactions.
	MirrorReceiving bool
	// Flushing is set on a mirror whose receiver waits for a disk that is saturated, not sick.
	Flushing bool
	// MirrorBacklog is how many bytes the mirror has not confirmed, for display; 0: none or unknown.
	MirrorBacklog uint64
	// Waiting are the TCP clients whose commit waits for the mirror.
	Waiting []Waiter
	// CanceledWaits is set while the mirror may lack a commit whose wait for it was canceled. CanceledOffset, on the last
	// branch of History, then includes those commits even if History lags; 0: History includes them.
	CanceledWaits  bool
	CanceledOffset uint64
	// AnswersWithheld is set while the agent withholds the database's answers to clients (rule R30).
	AnswersWithheld bool
	// Unfenced is set while the host's fences would not keep it from accepting writes beside a new primary.
	Unfenced bool
	// Refused is set if the running database rejects the agent's login. It gives the reason and a remedy. Fields
	// that need a login are then unknown.
	Refused string
	// Stalled is how long a responsive database has failed to complete a commit or a new connection.
	Stalled time.Duration
	// LossBound is the longest time span of acknowledged commits that the mirror may lack. It is positive only for
	// an engine that switches to asynchronous replication by itself.
	LossBound    time.Duration
	NeedsRelease bool // mirror: the witness promotes it only after a release
	Watched      bool // failovers are managed externally, so the pair never begins
	// RefusesClients is set if a primary rejects clients by its own decision. The host then reports that it is not
	// serving, and the witness fails an armed pair over if that persists. The agent itself takes no action.
	RefusesClients bool
	// StateDiskStalled is how long a test write beside the epoch file has been pending; 0 below one second.
	StateDiskStalled time.Duration
	// ReplicasWait is set while a new primary is not ready for replicas to connect.
	ReplicasWait bool
	// UpgradePending is set while a major upgrade is neither committed nor reverted.
	UpgradePending bool

	// History, Confirmed and UsedTimeline are as the engine reports them (rule R27).
	History      *lineage.History
	Confirmed    lineage.Point
	UsedTimeline uint64

	Shown
}

// Shown is the part of an Observation that this package only passes on. An engine can add to it without any
// change to the protocol code.
type Shown struct {
	ServerVersion string // of the database server; empty: unknown
	NotPromotable string // the reason if Promotable is false
	Step          string // what a long operation is doing right now ("clone 45 % 120 MB/s")
	// Warnings are what an operator should fix, failed readiness checks included.
	Warnings []Warning
	// Warning is the texts of Warnings, joined by "; ". The agent fills it in, and OnlyKept too. What an engine puts here
	// itself becomes one more entry of Warnings.
	Warning     string
	CertWarning bool          // Warning is about the host's certificate too
	OnlyKept    bool          // Warning only lists data saved by earlier rejoins; the host is healthy
	ServeIn     time.Duration // expected time from promotion to service; 0: immediate or unknown
	// Lacks is, on an asynchronous primary, the age of the oldest commit that the mirror lacks; 0: unknown.
	// LacksMore marks it as a lower bound.
	Lacks     time.Duration
	LacksMore bool
	// CommitWait is, on a primary, how long recent commits waited for the mirror; 0: not measured.
	CommitWait time.Duration
	// CommitRate is a primary's commits per second; nil: not measured. The value is never changed in place.
	CommitRate *float32
	// Databases lists, in order, the instance's databases that fail over together. It is empty for engines that
	// replicate the whole instance.
	Databases []Database

	// MaxReplicas is how many replicas this instance could feed as the primary. ReplicaLimit explains why not more.
	MaxReplicas  int
	ReplicaLimit string
	// Retain is, on a primary with replicas, the oldest position that any host still needs; 0: unknown.
	Retain uint64
	// Async is set on a replica that is known to be unable to acknowledge commits.
	Async bool
}

// Database is one database of an instance, described in its engine's terms.
type Database struct {
	Name   string
	Sets   []string // the configured sets that contain the database
	Role   string   // Principal, Mirror, Primary, Secondary, Resolving; empty: not known
	Status string   // Synchronized, Synchronizing, Suspended, Disconnected, ...
	Detail string   // further information: queues, states other than online
}

// PartnerMessage is a request or a response between the two agents of a pair.
type PartnerMessage struct {
	Pair               string
	Epoch              protocol.Epoch
	Primary            string
	Revision           protocol.Revision
	Longest            time.Duration
	Released           protocol.Epoch
	ReleasedEverything bool
	AskLease           bool           // request
	Lease              time.Duration  // response: granted for Epoch
	Refused            string         // response: why no lease was granted
	WitnessUnreachable bool           // response: the witness could not promote the sender
	ReleaseAsked       protocol.Epoch // an operator asks the primary to release this epoch
	Flushing           bool           // mirror: as in a current Observation
	ShuttingDown       bool           // the host is shutting down
	MirrorOptional     bool           // as in [protocol.Report]
	Engine             Observation
	GateAddress        string   // for the partner's TCP proxy; not used here
	PausesPoolers      bool     // the sender may have paused PgBouncer; not used here
	Serving            bool     // for the partner's TCP proxy; not used here
	Addresses          []string // the host's virtual IP addresses; not used here

	Override     bool          // as in File
	Incarnation  string        // the sender's
	Established  bool          // that incarnation was accepted before
	Contested    bool          // the witness refuses that incarnation
	IncumbentAge time.Duration // response with RefusedDuplicate: as in Contested

	Mirror       string        // the mirror of Epoch; empty if the sender knows of no replicas
	AskSiteLease string        // request: the host that is asked for a site lease (rule R23)
	SiteLease    time.Duration // response: granted for Epoch
	EngineAge    time.Duration // age of Engine when the message was sent; not used here
	Resuming     bool          // a restarted primary does not know yet whether it serves; not used here

	Marks  lineage.Marks
	Health hosthealth.Verdict // of the sender's host
}
