package pair

import (
	"time"
)

// ID identifies a pair. It is never reused, even after a removal, because it may remain in an agent's epoch file
// indefinitely.
type ID string

// HostID is the name of a host, as its agent states it.
type HostID string

// Term is the Raft term of the leader that decided, or of the log entry that carries the decision.
type Term uint64

// Instant is a moment on the leader's boot-time clock in nanoseconds. It is not a time.Time, so that
// neither a wall clock nor another machine's clock can be compared with it by accident.
type Instant int64

// Add returns the instant d later.
func (t Instant) Add(d time.Duration) Instant { return t + Instant(d) }

// Sub returns how much later t is than u.
func (t Instant) Sub(u Instant) time.Duration { return time.Duration(t - u) }

// Right is the kind of permission under which the primary accepts writes.
type Right int

// The rights a primary can hold.
const (
	// RightSole forbids every automatic promotion; the primary needs no lease.
	RightSole Right = iota + 1
	// RightLeased permits a promotion; the primary serves only with a live lease.
	RightLeased
)

// String names the right.
func (r Right) String() string { return enumName([]string{"sole", "leased"}, int(r)) }

// Mode determines whether the witness or an operator initiates failovers.
type Mode int

// The modes of a pair.
const (
	ModeAutomatic Mode = iota + 1 // the witness fails over by itself
	ModeManual                    // only an operator moves the right (pause)
	ModeObserve                   // like manual, but the witness records what it would have done
)

// String names the mode.
func (m Mode) String() string { return enumName([]string{"automatic", "manual", "observe"}, int(m)) }

// Stage is the phase of a pair's life cycle.
type Stage int

// The stages of a pair.
const (
	// StageForming waits until both agents have reported no right and no promise under another id (R16).
	StageForming Stage = iota + 1
	// StageReady is normal operation.
	StageReady
	// StageRestored waits, after a restore of the witness, for both agents' epoch files (R15).
	StageRestored
	// StageRemoved is a tombstone: the id stays taken.
	StageRemoved
)

// String names the stage.
func (s Stage) String() string {
	return enumName([]string{"forming", "ready", "restored", "removed"}, int(s))
}

// ProcedureKind is what a procedure does.
type ProcedureKind int

// The kinds of procedure (rule R13).
const (
	KindFailover ProcedureKind = iota + 1
	KindSwitchover
	KindForced
	KindReinstate
	KindRemove
	// KindRestart restarts a database. The restart of a mirror is followed by a switchover.
	KindRestart
	// KindExchange makes a replica the mirror (rule R20).
	KindExchange
	// KindForcedReplica promotes a replica at an operator's request (rule R21).
	KindForcedReplica
	// KindSiteFailover promotes the site standby automatically (rule R24).
	KindSiteFailover
	// KindReclone replaces a standby's data with a new clone.
	KindReclone
	// KindUpgrade moves the pair to another major version of its database.
	KindUpgrade
)

// String names the kind. The names enter the hash chain (see measuredCost in package ledger) and must never
// change.
func (k ProcedureKind) String() string {
	return enumName([]string{
		"failover", "switchover", "forced failover", "reinstate", "remove", "restart", "mirror exchange",
		"forced promotion", "site failover", "reclone", "upgrade",
	}, int(k))
}

// ProcedureStep is what a procedure waits for.
type ProcedureStep int

// The steps of procedures, in the order in which they can come.
const (
	// StepRelease waits for the primary to stop and release its epoch (R9).
	StepRelease ProcedureStep = iota + 1
	// StepWithhold refuses leases until the primary's have run out (forced failover with right leased).
	StepWithhold
	// StepFence waits for the configured fencing command to cut the old primary off (R14).
	StepFence
	// StepPromote waits for the new primary of a committed epoch to serve.
	StepPromote
	// StepUnmanage waits for the primary to confirm that it is no longer managed (remove, R16).
	StepUnmanage
	// StepRestart waits for the target's database to restart.
	StepRestart
	// StepExpose waits for the primary to rely on a sole right (rule R20).
	StepExpose
	// StepCheck waits for every host to check an upgrade.
	StepCheck
	// StepConvert waits for the primary to stop and convert its data.
	StepConvert
	// StepConfirm waits for an operator to continue an upgrade or roll it back.
	StepConfirm
	// StepOpen waits for the primary to serve with the new version.
	StepOpen
	// StepRollback waits for the primary to serve with the old version again.
	StepRollback
	// StepClone waits for a standby to be cloned.
	StepClone
	// StepArm waits for the primary to arm the pair.
	StepArm
)

// String names the step.
func (s ProcedureStep) String() string {
	return enumName([]string{
		"release", "withhold", "fence", "promote", "unmanage", "restart", "expose",
		"check", "convert", "confirm", "open", "rollback", "clone", "arm",
	}, int(s))
}

// title names the step as the manual does. String cannot, because [Record.Apply] and the API use it.
func (s ProcedureStep) title() string {
	if s == StepRelease {
		return "demote"
	}
	return s.String()
}

// enumName returns the name of an enum value. Enums start at 1, so that the zero value is never valid.
func enumName(words []string, i int) string {
	if i < 1 || i > len(words) {
		return "unspecified"
	}
	return words[i-1]
}
