package admission

import "github.com/witnessd/witnessd/witnessd/pair"

// This file orders the leader's work and limits how much of it is in flight. It is the second of the two load
// controls; package timing is the first. Work is taken in this order:
//
//  1. heartbeats of primaries that have no partner to get a lease from
//  2. exposures
//  3. promotions
//  4. other changes, then other heartbeats
//
// A change needs a slot, and the queue is asked for one before the pair decides, so no decision is ever undone.
// Heartbeats need no slot. The package is pure, so the leader and the simulation run the same code.
//
// Leases precede exposures, because a stopped primary is worse than waiting commits. Mass failovers are queued, or new
// primaries would lose their first lease to the load. The price is that a new leader waits one lease before it decides
// the rest. Giving up a site standby is never queued, because the primary would stop, and neither is a cluster's vote.

// Queue holds the heartbeats (H) and the pairs (P) that wait for the leader. It is not safe for concurrent use.
type Queue[H any, P comparable] struct {
	limit    int
	inFlight map[P]struct{}

	leases, heartbeats fifo[H]
	changes            [pair.PriorityRoutine + 1]fifo[P]
	// waiting maps a pair to its current queue in changes. Its entries in the other queues are outdated and are
	// skipped.
	waiting map[P]pair.Priority
}

// NewQueue returns a queue with the given number of slots.
func NewQueue[H any, P comparable](limit int) *Queue[H, P] {
	return &Queue[H, P]{limit: limit, inFlight: map[P]struct{}{}, waiting: map[P]pair.Priority{}}
}

// PushHeartbeat queues a heartbeat. needsLease is set if a late response would stop a primary.
func (q *Queue[H, P]) PushHeartbeat(h H, needsLease bool) {
	if needsLease {
		q.leases.push(h)
	} else {
		q.heartbeats.push(h)
	}
}

// Step is [pair.Step] within the limit. It queues the pair if a change has to wait.
func (q *Queue[H, P]) Step(
	p P, r *pair.Record, w *pair.Watch, ev pair.Event, now pair.Instant,
) (acts []pair.Action) {
	_, admitted := ev.(pair.Admitted)
	*w, acts = pair.StepLimited(*r, *w, ev, now, q.hasFreeSlot() && (admitted || len(q.waiting) == 0))
	if w.HoldsSlot() {
		q.inFlight[p] = struct{}{}
	} else {
		delete(q.inFlight, p)
	}
	switch priority := w.Waiting(); priority {
	case q.waiting[p]:
	case pair.PriorityNone:
		delete(q.waiting, p)
	default:
		q.waiting[p] = priority
		q.changes[priority].push(p)
	}
	return acts
}

// RunNext hands the most urgent work that can begin to one of the functions, and reports whether there was any. admit
// must step the pair with [pair.Admitted].
func (q *Queue[H, P]) RunNext(handleHeartbeat func(H), admit func(P)) bool {
	switch {
	case len(q.leases) > 0:
		handleHeartbeat(q.leases.pop())
	case len(q.waiting) > 0 && q.hasFreeSlot():
		admit(q.popPair())
	case len(q.heartbeats) > 0:
		handleHeartbeat(q.heartbeats.pop())
	default:
		return false
	}
	return true
}

// Ready reports whether RunNext has work.
func (q *Queue[H, P]) Ready() bool {
	return len(q.leases)+len(q.heartbeats) > 0 || (len(q.waiting) > 0 && q.hasFreeSlot())
}

// Remove forgets a pair and frees its slot.
func (q *Queue[H, P]) Remove(p P) {
	delete(q.inFlight, p)
	delete(q.waiting, p)
}

func (q *Queue[H, P]) hasFreeSlot() bool { return len(q.inFlight) < q.limit }

// popPair requires that a pair is waiting.
func (q *Queue[H, P]) popPair() P {
	for priority := pair.PriorityExposure; ; priority++ {
		for line := &q.changes[priority]; len(*line) > 0; {
			if p := line.pop(); q.waiting[p] == priority {
				delete(q.waiting, p)
				return p
			}
		}
	}
}

type fifo[T any] []T

func (f *fifo[T]) push(v T) { *f = append(*f, v) }

func (f *fifo[T]) pop() T {
	v := (*f)[0]
	clear((*f)[:1])
	*f = (*f)[1:]
	return v
}
