// Package engine defines what the agent needs from a database engine: report its state, replicate from a partner,
// become primary, make commits wait for the mirror, hand over, and fence. The implementations are in the
// subdirectories; agent/engine/registry explains how to add one.
//
// An engine makes no decisions. agent/lease decides whether a host may accept writes. However an instance is
// started (by the agent, the operating system or a user), it comes up read-only (rule R10).
//
// [Engine.Fence], [Engine.Observe], [Engine.Exits], [Engine.Kind] and [Engine.Address] may be called at any time,
// even during another call. All other methods are called sequentially from one goroutine.
package engine

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// Instance state that is shared with package lease.
type (
	// Role is the instance's replication role.
	Role = lease.Role
	// Commits is how a primary treats a commit.
	Commits = lease.Commits
)

// The roles of an instance, and the ways a primary treats a commit.
const (
	RoleNone    = lease.RoleNone    // not running, or not known
	RolePrimary = lease.RolePrimary // accepts writes, though commits may wait
	RoleMirror  = lease.RoleMirror  // replicates or waits for a primary; rejects writes

	CommitsUnknown = lease.CommitsUnknown // not a primary, or not yet verified in this run of the process
	CommitsHeld    = lease.CommitsHeld    // verified: a commit is acknowledged only when the mirror has it on disk
	CommitsAlone   = lease.CommitsAlone   // commits do not wait for the mirror
)

// Position is a position in the WAL, binlog or equivalent. Offsets are comparable only within one timeline.
type Position struct {
	Timeline uint64 // history of promotions; 0 when the engine is not known to have any log
	Offset   uint64 // bytes (PostgreSQL: LSN) or entries, as the engine counts
}

// String formats the timeline and the hexadecimal offset: LSN 0/3000148 on timeline 1 is 1:3000148.
func (p Position) String() string { return fmt.Sprintf("%d:%X", p.Timeline, p.Offset) }

// Data classifies the contents of the data directory.
type Data int

// Values of Data.
const (
	DataUnknown    Data = iota
	DataEmpty           // a mirror needs a clone
	DataPresent         // a database of this engine
	DataIncomplete      // a clone or rewind that did not finish: must never be promoted
)

// MirrorStatus is the mirror's copy as the primary's engine sees it.
type MirrorStatus struct {
	Attached bool // the mirror receives changes right now
	// Confirmed is a recent point that the primary has on disk and the mirror has confirmed; zero: none. A promotion or
	// a crash of either server must keep it, so it is never inside a WAL record or transaction.
	Confirmed lineage.Point
	Flushed   Position // what the mirror has confirmed to have on disk, on the primary's timeline
	// Receiving is for an engine whose positions count transactions. It is true if the mirror has received more of one
	// since the last check, or if the primary is still writing it. Such a mirror is not silent.
	Receiving bool
	Backlog   uint64 // bytes that the mirror has not confirmed, for display; 0: none or unknown
	// CommitWait is how long recent commits waited for the mirror's acknowledgment, for display. It is zero if the engine
	// does not measure it, or if there was no recent commit.
	CommitWait time.Duration
	// Waiting are the TCP clients whose commit waits for the mirror, also behind another's (rule R30).
	Waiting []lease.Waiter
	// CanceledWaits is true while the mirror may lack a commit whose wait for it was canceled. CanceledOffset, on the last
	// branch of [State.History], then includes those commits even if History lags; 0: History includes them.
	CanceledWaits  bool
	CanceledOffset uint64
}

// State is the result of one health check. No field is older than the Observe call that returned it.
type State struct {
	Running bool
	// Run identifies this run of the database process. It changes with every start, which invalidates anything
	// verified in an earlier run.
	Run  string
	Role Role
	Data Data
	// SystemID names the database that both hosts hold copies of ("" while unknown or empty).
	SystemID string
	// Position is the flushed position on a primary, and the received and flushed position on a mirror.
	Position Position
	// History is what the copy would hold after recovery, also while its server is stopped; nil: unknown. It includes
	// what a standby has received and not applied, and nothing that a crash of the server could take back. On a primary,
	// the last branch is the one that it writes.
	History *lineage.History
	// UsedTimeline is the highest timeline ID that this copy has used or seen; 0 if the engine's IDs cannot collide.
	UsedTimeline uint64
	// Replayed is the position up to which changes are visible to readers on a mirror.
	Replayed Position
	Commits  Commits
	Mirror   MirrorStatus // meaningful on a primary
	// Following is true on a mirror that receives changes from its upstream right now.
	Following bool
	// Flushing is true on a mirror whose receiver waits for its disk before it can confirm more.
	Flushing bool
	// Writable is true if clients could still write to a mirror: it is a former primary that is still being demoted, or
	// its databases have changed roles before the witness has decided.
	Writable bool
	// Promotable is true if attempting a promotion is safe; otherwise NotPromotable has the reason. It does not predict
	// success: a failed readiness check is a warning with NotReady set, and forbids nothing.
	Promotable bool
	// Stalled is how long a responsive instance has failed to complete a probe: a test commit on a primary (excluding
	// the wait for the mirror), or a new connection on any instance. It counts only observed time, and is 0 below
	// one second.
	Stalled time.Duration
	// Refused explains why a running instance rejects the agent's login (password, access rule, connection limit) or
	// makes its query wait for a lock, and how to fix it. A rejection proves that the server is alive, so it is never a
	// reason to step down, stop the instance or start another. Role then comes from the files, Commits, Mirror and
	// Following are unknown, and Promotable is false.
	Refused string
	// LossBound is the longest period of acknowledged commits that the mirror may lack if the primary fails without proof
	// to the contrary. It is 0 if commits wait until the witness's record allows otherwise. An engine with a bound
	// falls back to asynchronous commits on its own.
	LossBound time.Duration
	// NeedsRelease is true if the configuration allows promoting this mirror only after the primary has released its
	// epoch or an operator has accepted data loss.
	NeedsRelease bool
	// Watched is true if the agent only monitors the instance and something else chooses the primary. Such a pair is
	// never started.
	Watched bool
	// RefusesClients is true if a primary rejects clients on its own. Step has the reason.
	RefusesClients bool
	// ReplicasWait is true while a new primary is not ready for replicas to connect.
	ReplicasWait bool
	// UpgradePending is true while a major upgrade is neither committed nor reverted; see [Upgrader].
	UpgradePending bool

	// Shown is displayed to users unchanged.
	lease.Shown
}

// DatabaseState is the state of one database, in its engine's terms.
type DatabaseState = lease.Database

// Peer is the other host's instance of the same pair.
type Peer struct {
	Pair     string // pair id
	Mirror   string // HOST=INSTANCE of the receiving side: this instance or the partner's
	Host     string // partner host's name
	Address  string // host:port where the partner's instance serves its engine protocol
	SystemID string // of the partner's database, "" when not known yet
	// Alone is true if the peer is not replicating, so a new primary will not wait for it.
	Alone bool
	// Lease is the longest lease in force, 0 when not known yet.
	Lease time.Duration
	// Password fetches the [PasswordProvider] password from the partner's agent. It is nil if there is no agent to ask.
	Password func(ctx context.Context) (string, error)
	// ReadCatalog sends a request to the partner's [CatalogReader]. It returns [errors.ErrUnsupported] if that agent is of
	// an earlier release. It is nil if there is no agent to ask, and stays usable after the call that it is passed to.
	ReadCatalog func(ctx context.Context, request []byte) ([]byte, error)
	// Certificate fetches the result of the partner's [CertificateProvider]. It returns [errors.ErrUnsupported] if that
	// agent is of an earlier release. It is nil if there is no agent to ask, and stays usable after the call that it is
	// passed to. Calls count against the rate limit of the agents' link.
	Certificate func(ctx context.Context) ([]byte, error)
	// BeforeStop, if not nil, is called by HandOver after all preparation, just before client sessions are terminated. An
	// error aborts the handover and the database keeps running. An engine that does not call it is assumed to
	// terminate sessions immediately.
	BeforeStop func(ctx context.Context) error
	// Switchover tells HandOver to call BeforeStop only after the mirror has applied a recent commit, and to fail with the
	// cause if that takes too long. Clients could not write until the mirror has applied everything.
	Switchover bool
	// OnCheckpoint, if not nil, receives the progress of the checkpoints before a handover, and zero when they end.
	OnCheckpoint func(protocol.TaskCheckpoint)

	// KeepReleased tells Promote that the running primary only gets another mirror. Commits should not wait for any
	// host afterwards, and no client should notice. An engine that ignores it pauses commits until ReleaseCommits.
	KeepReleased bool

	// Mark is the last point known to be acknowledged (rule R27). Unless the server is already an open primary, Promote
	// passes the recovered history to [Peer.CheckMark] before it begins a branch.
	Mark lineage.Point
	// UsedTimeline is the highest timeline ID that any host of the pair may have used. Promote takes a higher one.
	UsedTimeline uint64
	// Keep is what Follow must not give up without an operator; see [lineage.WouldDiscard] (rule R28).
	Keep []lineage.Point
	// Joined tells Follow that this copy has joined this primary before, and so must keep all that it has received.
	Joined bool
	// LossAccepted tells Follow that the primary was promoted although it may lack commits that a mirror had confirmed.
	LossAccepted bool
	// OnDiverged, if not nil, is called after Follow has saved commits that the primary lacks.
	OnDiverged func(Divergence)
	// OnSaving, if not nil, is called before such commits leave the database, with what is known so far. The agent
	// stores this draft, and reports it if Follow fails or the agent dies. The next OnSaving or OnDiverged replaces
	// the draft, and a Divergence without commits withdraws it. That is the zero Divergence, or one with only SavedIn:
	// the directory is saved, but not proved to be free of acknowledged commits that the primary lacks. No later call
	// takes that back.
	OnSaving func(Divergence)

	// The remaining fields are for the Follow of a [Replicator].

	// Async makes the instance a replica, which never acknowledges a commit and applies each one after Delay. A
	// streaming instance changes between replica and mirror without a restart.
	Async bool
	Delay time.Duration
	// Verify requires a comparison with the primary's history even if the instance is streaming, because a diverged
	// standby can appear to stream. An instance that has not diverged keeps running.
	Verify bool
}

// Receiver returns a unique name for the mirror's replication connection, so that neither another pair's mirror nor a
// former mirror can acknowledge commits in its place.
func (p Peer) Receiver() string { return p.Pair + "@" + p.Mirror }

// CheckMark returns ErrOlder if the history lacks the mark. Only an exact history can prove that.
func (p Peer) CheckMark(h *lineage.History) error {
	if (h.Lacks(p.Mark) || h.Predates(p.Mark)) && !h.LossAccepted {
		return ErrOlder
	}
	return nil
}

// Progress describes a long-running step.
type Progress struct {
	Step        string // attach, rewind, clone, keep-aside, catch-up
	Done, Total int64  // bytes; Total 0 when not known. Total may grow while the primary writes
	Rate        int64  // bytes per second; 0 if unknown
	// Left is the estimated remaining time: 0 if unknown, negative if the remaining work is not shrinking.
	Left   time.Duration
	Detail string
}

// Handover is the outcome of a clean stop of a primary.
type Handover struct {
	Final Position
	// MirrorHasEverything is proved by the mirror's own confirmation of Final, never assumed.
	MirrorHasEverything bool
}

// Exit reports that the database process crashed or was stopped outside the agent.
type Exit struct {
	Run    string
	Reason string
	// Stopped is true for a clean shutdown (by the database's tools, the service manager or a host shutdown). A paused
	// pair leaves such an instance stopped.
	Stopped bool
}

// Deliver enqueues an exit without blocking. If the queue is full, it drops the oldest entry.
func Deliver(queue chan Exit, exit Exit) {
	for {
		select {
		case queue <- exit:
			return
		default:
		}
		select {
		case <-queue:
		default:
		}
	}
}

// Errors that the agent handles specially. Engines wrap them with the operation and a remedy.
var (
	// ErrForeign means that the data belongs to another database: it has a different system identifier, or is otherwise
	// unrelated to the primary's. Nothing is overwritten.
	ErrForeign = errors.New("data of another database")
	// ErrNeedsClone means that a clone is required, but none is allowed or left, or it keeps failing.
	ErrNeedsClone = errors.New("needs a new clone")
	// ErrFenced means that Fence interrupted the call.
	ErrFenced = errors.New("fenced")
	// ErrHung means that the instance is running but known to be unresponsive. A mere timeout is
	// context.DeadlineExceeded.
	ErrHung = errors.New("the instance hangs")
	// ErrOlder means that the instance to be promoted lacks [Peer.Mark].
	ErrOlder = errors.New("this copy is older than the pair")
	// ErrKeepsCommits means that Follow left the copy as it is, because of [Peer.Keep].
	ErrKeepsCommits = errors.New("this copy has acknowledged commits that the primary lacks")
	// ErrNoData means that the instance to be promoted has no usable data.
	ErrNoData = errors.New("no usable data")
)

// OneLine collapses whitespace, so that a driver's multi-line error fits a log line or a table cell.
func OneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// Engine manages one database instance on this host.
type Engine interface {
	// Kind returns the engine's name, such as "postgres" or "demo".
	Kind() string
	// Address returns the host:port at which clients and the partner reach the instance.
	Address() string

	// Observe returns the instance's state without changing it. It honors the deadline of ctx even if the instance
	// hangs, and then returns an error.
	Observe(ctx context.Context) (State, error)
	// Exits delivers process exits within milliseconds, through a kernel notification, even for a process that an
	// earlier agent started. It omits exits that the agent requested (Stop, HandOver, Fence, and restarts inside
	// Follow and Promote). An exit is queued before Observe reports the run as stopped, so a non-blocking receive
	// after Observe misses none.
	Exits() <-chan Exit

	// Follow makes the instance a running mirror of its peer, from any state. It tries to resume replication, then to
	// rewind, then to clone if the configuration allows it (saving the diverged data directory). It returns nil
	// once changes are streaming, and does nothing if they already are. It never touches foreign data (ErrForeign).
	Follow(ctx context.Context, peer Peer, progress func(Progress)) error
	// Promote makes the instance the primary, from any state (mirror, stopped, already primary). Commits wait for the
	// peer from the first one on. Before any commit is acknowledged, the restart gate is installed, so that a
	// start outside the agent comes up as a mirror. With Peer.Alone it need not verify that commits wait, because
	// ReleaseCommits follows.
	Promote(ctx context.Context, peer Peer) error
	// HoldCommits makes commits wait for the peer, and returns nil only after verifying that they do. Observe then reports
	// CommitsHeld for this run. It must not block clients for longer than the verification takes.
	HoldCommits(ctx context.Context, peer Peer) error
	// ReleaseCommits lets the primary acknowledge commits without the mirror, including those already waiting.
	ReleaseCommits(ctx context.Context) error
	// HandOver drains and stops a primary so that its mirror has every commit: it rejects new writes, flushes and sends
	// the WAL or binlog, and shuts down cleanly.
	HandOver(ctx context.Context, peer Peer) (Handover, error)
	// Stop stops the instance from any state, cleanly if possible, and ensures that it next starts as a mirror.
	Stop(ctx context.Context) error
	// Fence cuts clients off immediately and unconditionally, and ensures that the instance next starts as a mirror.
	// Once it returns nil, no commit can be acknowledged. It must finish within the lease's safety margin (300 ms
	// by default). Concurrent calls fail with ErrFenced.
	Fence(ctx context.Context) error
	// LetGo stops managing the instance after its pair was removed. It removes the restart gate, synchronous
	// replication and the slot, so that a primary keeps accepting writes on its own and restarts as a primary. It
	// changes no data and stops nothing.
	LetGo(ctx context.Context) error
	// Close releases the engine's resources and leaves the database running, as an agent upgrade requires.
	Close() error
}

// ProgressReader is an engine that can tell whether its instance gets work done, without a session.
type ProgressReader interface {
	// ReadProgress returns what the instance has done since the previous call, apart from the agents' own commits. An
	// instance that accepts no connections makes no progress. For one that is gone or suspended, it returns ErrHung.
	// It may wait for a disk. Calls do not overlap each other, but run beside any other call.
	ReadProgress(ctx context.Context) (hosthealth.Progress, error)
}

// TimedFence is an optional interface for a database that can fence itself when the agent stops renewing its lease.
type TimedFence interface {
	// Extend admits clients for left, measured from the call. A standalone primary is extended repeatedly. It is called
	// from a dedicated goroutine, and never between Fence and the next Promote.
	Extend(ctx context.Context, left time.Duration) error
}

// LeaseAware is a [TimedFence] that supports only some lease durations, or an [Examiner] that checks the lease.
type LeaseAware interface {
	// SetLease is called with the pair's lease duration before Extend. It never blocks.
	SetLease(lease time.Duration)
}

// Action is one action of a Caretaker, successful or not.
type Action struct {
	What   string // the statement, or the step, in a few words
	Detail string // why, and what was read back
	Err    error  // why it failed
	Took   time.Duration
}

// PasswordProvider is an engine whose mirrors log in at the primary with a password.
type PasswordProvider interface {
	// Password returns the replication password for the partner's instance (host:port), which is also valid here, or ""
	// if there is none. It never waits for the instance. Only the partner's engine receives the result.
	Password(partner string) string
}

// CertificateProvider is an engine whose standbys verify their primary by a certificate that its agent sends them.
type CertificateProvider interface {
	// ServerCertificate returns the PEM certificates by which a standby verifies this server as it runs now, the
	// server's own first. They are empty only if it is known to run without TLS. It may be called at any time.
	ServerCertificate(ctx context.Context) ([]byte, error)
}

// CatalogReader is an engine whose repaired standbys compare their catalog with the primary's.
type CatalogReader interface {
	// ReadCatalog answers a standby's [Peer.ReadCatalog]. It may be called at any time, and changes nothing.
	ReadCatalog(ctx context.Context, request []byte) ([]byte, error)
}

// Caretaker is an engine that maintains an instance whose role is decided outside the witness.
type Caretaker interface {
	// Care runs until ctx is done and passes each action to report, which is safe for concurrent use and does not
	// block.
	Care(ctx context.Context, report func(Action))
}
