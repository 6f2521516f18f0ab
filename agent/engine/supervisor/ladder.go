package supervisor

import (
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// This file decides what to try next for a standby that does not replicate: resume, recover, clone, or ask the
// operator. It is pure, and the same for every engine.
//
// An engine first tries to resume, in every attempt. If that fails, it tells the [RepairLadder] what it has observed,
// and does what the returned [RepairStep] says. The decision rests on outcomes: a rung is left when its budget has
// passed without progress, whatever the error says. A server's log explains a failure, and may shorten the way.
//
// The ladder guarantees that:
//   - a copy that advances is never replaced, however slow it is;
//   - no clone starts unless the primary and this host were seen to work in every attempt that led to it;
//   - an incident costs at most one automatic clone.
//
// It is not asked where a comparison of histories proves that a rewind or a clone is the only way.

// RepairStep is a method of repair. Later ones cost more.
type RepairStep int

// The rungs, in the order in which they are tried.
const (
	RepairResume   RepairStep = iota // start the server, and replicate from where the copy ends
	RepairRecover                    // repair the copy in place, by a recovery or a rewind
	RepairClone                      // replace the copy; the old one is kept until the new one is proved
	RepairOperator                   // only resume, and report [RepairAttempt.AskOperator]
)

// A rung's budget is used up after both this many attempts and this much time without progress.
const (
	budgetAttempts = 3
	budgetTime     = 10 * time.Second
)

// RepairAttempt is what an engine has observed in one failed attempt. Its zero value never leads to a clone.
type RepairAttempt struct {
	Ended time.Time
	// Reached is how far the copy has applied, in any unit that grows as it catches up; 0 if unknown. Only a new maximum
	// is progress, because a server that keeps crashing replays the same changes.
	Reached uint64
	// Working is true if the server is still running, and was seen to work on something that Reached does not show, such
	// as one large transaction.
	Working bool
	// CopyAtFault is true if everything else was seen to work: the primary admits this host, the disks are mounted and
	// have room, the settings can run a server, and no session blocks the replay. Only then can a repair help.
	CopyAtFault bool
	// Needs is the lowest rung that can help, if that is known. It skips the budgets of the rungs below.
	Needs RepairStep
	// MayRecover is true if the engine has a way to repair this copy in place.
	MayRecover bool
	// MayClone is true if automatic clones are allowed, and this incident has had none.
	MayClone bool
}

// RepairLadder is the state of one incident. Its zero value is the start; return to it when the standby works again,
// and when the copy is replaced or rewound.
type RepairLadder struct {
	rung        RepairStep // at most Clone: whether to ask the operator is decided anew each time
	since       time.Time
	attempts    int // on this rung, without progress
	reached     uint64
	copyAtFault bool
}

// Climb records a failed attempt, and returns what to do about it.
func (l *RepairLadder) Climb(a RepairAttempt) RepairStep {
	advanced := a.Reached > l.reached || a.Working
	if advanced || a.CopyAtFault != l.copyAtFault || l.since.IsZero() {
		*l = RepairLadder{since: a.Ended, reached: max(l.reached, a.Reached), copyAtFault: a.CopyAtFault}
	}
	l.attempts++

	next := l.rung
	if l.attempts >= budgetAttempts && a.Ended.Sub(l.since) >= budgetTime {
		next++
	}
	next = min(max(next, a.Needs), RepairClone)
	if next == RepairRecover && !a.MayRecover {
		next = RepairClone
	}
	if next != l.rung {
		l.rung = next
		l.since = a.Ended
		l.attempts = 0
	}

	if (l.rung > RepairResume && !a.CopyAtFault) || (l.rung == RepairClone && !a.MayClone) {
		return RepairOperator
	}
	return l.rung
}

// ErrRepairBlocked means that a standby has stopped making progress for a cause that a clone would not remove.
var ErrRepairBlocked = errors.New("a clone would not help")

// AskOperator returns the error of the last rung, from which the agent makes a warning with the command to run.
func (a RepairAttempt) AskOperator(cause error) error {
	if a.CopyAtFault {
		return fmt.Errorf("%w: %w", engine.ErrNeedsClone, cause)
	}
	return fmt.Errorf("%w; %w", cause, ErrRepairBlocked)
}

// ExplainNoClone adds to a fault of the copy why [RepairAttempt.MayClone] is false.
func ExplainNoClone(cause error, allowClone bool) error {
	if !allowClone {
		return fmt.Errorf("%w; rejoin.allow_clone is false", cause)
	}
	return fmt.Errorf("%w; this copy is a recent clone, so check both hosts' disks and the primary's data", cause)
}
