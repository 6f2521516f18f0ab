package pair

import "time"

// Request is what a primary's agent asks of the record (rule R8).
type Request int

// The requests of an agent.
const (
	RequestNone Request = iota
	RequestArm
	RequestExpose
)

// Engine is the state of a database instance as its agent sees it, as far as a verdict rests on it.
type Engine struct {
	SystemID string
	// Timeline counts the promotions in the history of its data, Position how far they go on it; 0: not known.
	Timeline, Position uint64
	Following          bool // mirror: receives changes now
	Promotable         bool
	NotPromotable      string // why not
	// LossBound is for how long clients may have been told of commits that the mirror lacks, if the primary ends without
	// proof; 0: the engine holds commits.
	LossBound    time.Duration
	NeedsRelease bool          // mirror: promoted only if the primary has released, or somebody accepts a loss
	ServeIn      time.Duration // from a promotion until it serves; 0: at once, or not known
	Watched      bool          // its agent only looks at it
	Run          string        // identifies this run of the process; empty: none, or not told
	Commits      string        // primary: how it treats them: held (until its mirror has them), alone, unknown
	// Lacks is how old the oldest commit is that the mirror lacks, by the primary's word; 0: not told. LacksMore says that
	// it may be older.
	Lacks     time.Duration
	LacksMore bool
	Warning   string // what an operator should mend; only drills are refused for it
	// Each of these is the text of the most severe warning of its kind; empty: there is none.
	NotReady          string // a failed readiness check
	SwitchoverBlocked string // a failed check of what a switchover needs
	RestartBlocked    string // why the database would not start again
	Critical          string // a critical warning
}

// later says whether an instance has changes that another copy of its database lacks, as far as they can be compared.
func (e Engine) later(than Engine) bool {
	if e.SystemID != than.SystemID || e.Following || e.Timeline == 0 || than.Timeline == 0 {
		return false
	}
	return e.Timeline > than.Timeline || e.Timeline == than.Timeline && e.Position > than.Position
}

// Report is what an agent says of one pair in one heartbeat. It is a fact about that host at the moment it
// was sent, never a decision.
type Report struct {
	Host  HostID
	Start string // identifies this start of the agent
	// Sequence rises with every report of this start: an agent sends by all nodes when answers are late, so
	// that an older report can arrive after a newer one.
	Sequence uint64
	// TermHeard is the term of the newest answer this start has had: a promise or a release reported to a
	// leader that the agent has not heard could have been overtaken (rule R5).
	TermHeard Term
	// Interval is within which time the next report follows; 0: within a third of the lease.
	Interval time.Duration
	Urgent   bool // clients depend on the witness, or soon may

	// Who speaks (rule R17). Incarnation is empty for an agent of an earlier release.
	Incarnation        string  // identifies this boot of this machine
	Address            string  // where it connects from, for people
	Established        bool    // it was accepted before, by a leader or by its partner
	Duplicate          bool    // it has found that it is a copy of the host
	PartnerIncarnation string  // the one that it has heard of its partner within a lease; empty: none
	PartnerUnknown     bool    // its agent has just started, and has not heard the partner yet
	Challenge          Instant // repeated from the latest Answer

	// The epoch file (rule R7).
	FileKnown          bool
	Epoch              Epoch
	EpochPrimary       HostID
	Revision           Revision
	LongestLease       time.Duration
	Released           Epoch // highest epoch that this host released
	ReleasedEverything bool  // the release said that the mirror has everything
	Override           bool  // Epoch was begun by an operator on EpochPrimary, not by the witness (rule R18)

	// PartnerReleased is the highest epoch that the partner told this host it had released.
	PartnerReleased           Epoch
	PartnerReleasedEverything bool

	AskLease        bool
	Request         Request
	RequestRevision Revision
	RequestCause    string

	Promise      time.Duration // how long this host's own promise to the primary still runs; 0 = none
	HearsPartner bool          // the partner's agent answered within one lease
	Serving      bool          // lets clients write as primary of Epoch
	Unmanaged    bool          // confirmed for a remove: the agent has let go of the instance
	OtherRight   bool          // a right or a promise is outstanding under another pair id (R16)
	FenceLevel   string        // kernel, gate, watchdog, engine
	FenceNote    string        // why no stronger fence is in force; empty at level kernel
	Watchdog     bool          // a watchdog ends the agent, or the host, when the agent hangs
	Complaint    string        // what keeps the host from its part, with what to do; empty if nothing
	Member       Member        // what the agent announces of itself
	Engine       Engine
	Shared       SharedState
	Drill        Drilled

	ShuttingDown       bool // the host is
	AskSwitchover      bool // primary: because its host is shutting down
	ReadsMirrorDrained bool // the agent releases commits for a drained mirror; those of earlier releases do not
	MirrorOptional     bool // primary: commits are released because the mirror's host is drained or shutting down

	// Shown is all that the host has said of itself, as whoever took the report in shows it to people. Nothing here looks
	// into it, so what is only shown needs no field above.
	Shown any
}
