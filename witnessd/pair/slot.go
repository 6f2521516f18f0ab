package pair

import (
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Priority orders the changes that thousands of pairs can need at the same moment. The leader has a limited number of
// slots for them, because each change is followed by several reports. Lower values go first.
type Priority int

// The priorities of changes.
const (
	PriorityNone      Priority = iota // needs no slot: operators' requests, steps of a procedure, notes
	PriorityExposure                  // commits wait, and the primary has only the witness's lease
	PriorityPromotion                 // the primary is lost
	PriorityRoutine                   // a pair begins, or is armed
)

// slotTimeout frees the slot of a recorded change whose primary does not confirm it.
const slotTimeout = time.Second

// slot is a pair's share of the leader's work in flight.
type slot struct {
	available bool     // during one step: a change may begin
	waiting   Priority // the priority of the change that found no slot
	// The slot is held until the primary reports a revision above this one, or until the deadline.
	revision protocol.Revision
	until    Instant // 0: it is not held; Never: the change is not recorded yet
}

// Waiting returns the priority of the change that waits for a slot.
func (w *Watch) Waiting() Priority { return w.slot.waiting }

// HoldsSlot reports whether a change that needed a slot is still in flight.
func (w *Watch) HoldsSlot() bool { return w.slot.until != 0 }

func priorityOf(r *Record, b Body) Priority {
	if r.Procedure != nil {
		return PriorityNone
	}
	switch b := b.(type) {
	case Expose:
		if r.Right == RightLeased { // a sole primary could repeat its request forever and occupy the slots
			return PriorityExposure
		}
	case Promote:
		return PriorityPromotion
	case StartProcedure:
		if b.Procedure.Kind == KindSiteFailover {
			return PriorityPromotion
		}
	case Begin, Arm, ArmSite, ExchangeMirror:
		return PriorityRoutine
	}
	return PriorityNone
}

// acquire reports whether a change may be proposed. If not, the pair waits for [Admitted].
func (s *slot) acquire(r *Record, b Body) bool {
	switch priority := priorityOf(r, b); {
	case priority == PriorityNone:
	case s.available:
		s.waiting = PriorityNone
		s.revision = r.Revision
		s.until = Never
	default:
		if s.waiting == PriorityNone || priority < s.waiting {
			s.waiting = priority
		}
		return false
	}
	return true
}

// releaseSlotIfDone frees the slot when the primary knows of the change, or has had the time to.
func (w *Watch) releaseSlotIfDone(r *Record, now Instant) {
	s := &w.slot
	if s.until == Never && !w.Pending.Active {
		s.until = now.Add(slotTimeout)
	}
	if s.until != 0 && (now >= s.until || w.lastKnown(*r, r.Primary).Report.Revision > s.revision) {
		s.revision = 0
		s.until = 0
	}
}

// handleAdmitted processes the request in the primary's latest report. Acting on it now is as safe as acting on a
// report that was delayed in the network, because the request carries the revision that it applies to.
func handleAdmitted(r Record, w Watch, now Instant) (Watch, []Action) {
	w.slot.waiting = PriorityNone
	b, ok := requestedCommand(r, w, w.lastKnown(r, r.Primary).Report)
	if !ok || w.Pending.Active || agentAhead(r, w) != "" || !w.Fresh(r, r.Primary, now) {
		return w, nil
	}
	return propose(r, w, b, 0, nil)
}
