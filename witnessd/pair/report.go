package pair

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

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

// Report is an agent's report as the leader has received it, with its sender and with what decisions need to know about
// the database.
type Report struct {
	protocol.Report

	Host  HostID
	Start string // identifies this start of the agent
	// Sequence increases with each report of this start. Reports can arrive out of order, because an agent sends
	// through all nodes when responses are late.
	Sequence uint64
	// TermHeard is the term of the latest response that this start has received. If it is not the leader's term,
	// the reported promise or release may be outdated (rule R5).
	TermHeard Term
	// Interval is the longest time until the next report; 0: a third of the lease.
	Interval    time.Duration
	Incarnation string // identifies this boot of this machine (rule R17)
	Address     string // source address, for display
	Drained     bool   // replica: its host is drained; the leader fills this in

	Member Member // the details that the agent announces
	Engine Engine
	Shared SharedState
	Drill  DrillReport

	// Shown is the host's full report in the caller's own format, for display. This package never reads it, so
	// display-only data needs no field above.
	Shown any
}

func (r *Report) primaryInFile() HostID { return HostID(r.EpochPrimary) }
func (r *Report) mirrorInFile() HostID  { return HostID(r.EpochMirror) }

// hostsInFile returns all hosts of the epoch file, in any role; nil if the pair had no replicas.
func (r *Report) hostsInFile() *Replicas {
	var list []Replica
	for _, h := range r.EpochHosts {
		list = append(list, asReplica(h))
	}
	return NewReplicas(list)
}

func asReplica(h protocol.EpochHost) Replica {
	return Replica{Member: Member{Host: HostID(h.Host), Instance: h.Instance}, Spare: h.Spare, Delay: h.Delay}
}
