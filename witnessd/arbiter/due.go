package arbiter

import (
	"container/heap"
	"fmt"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// appointment schedules the evaluation of a pair in the absence of events.
type appointment struct {
	at   pair.Instant
	pair *pairState
}

// appointments is a min-heap by time. Most pairs wait for the end of a lease that is constantly renewed, so an
// outdated early timer stays in the heap and is rescheduled when it fires.
type appointments []appointment

// Len, Less, Swap, Push and Pop implement heap.Interface.
func (a appointments) Len() int           { return len(a) }
func (a appointments) Less(i, j int) bool { return a[i].at < a[j].at }
func (a appointments) Swap(i, j int)      { a[i], a[j] = a[j], a[i] }
func (a *appointments) Push(x any)        { *a = append(*a, x.(appointment)) }
func (a *appointments) Pop() any {
	last := len(*a) - 1
	x := (*a)[last]
	(*a)[last] = appointment{}
	*a = (*a)[:last]
	return x
}

// due returns the next instant at which the passage of time can affect the pair.
func (ps *pairState) due() pair.Instant {
	due := ps.decides
	if ps.dropAt != 0 {
		due = min(due, ps.dropAt)
	}
	if ps.doubt != 0 {
		due = min(due, ps.doubt+doubtLimit+1)
	}
	return due
}

// appoint ensures that a timer fires no later than the pair's next deadline.
func (t *Term) appoint(ps *pairState) {
	if due := ps.due(); due < ps.appointed {
		ps.appointed = due
		heap.Push(&t.appointments, appointment{due, ps})
	}
}

// tick handles expired timers and periodic work.
func (t *Term) tick() error {
	t.read()
	t.takeLate()
	for len(t.appointments) > 0 && t.appointments[0].at <= t.now {
		a := heap.Pop(&t.appointments).(appointment)
		ps := a.pair
		if a.at != ps.appointed || ps.forgotten {
			continue // superseded by an earlier timer, or the pair was removed
		}
		ps.appointed = pair.Never
		switch {
		case ps.doubt != 0 && t.now > ps.doubt+doubtLimit:
			return fmt.Errorf("pair %s in term %d: %w", ps.record.Name, t.number, ErrOutcomeUnknown)
		case ps.dropAt != 0 && t.now >= ps.dropAt:
			ps.dropAt = 0
			t.step(ps, pair.Dropped{})
		case t.now >= ps.decides:
			t.step(ps, pair.Tick{})
		}
		t.appoint(ps)
	}
	if t.now >= t.campaigns.look {
		t.campaign()
	}
	if t.now >= t.swept+sweepEvery {
		t.swept = t.now
		t.sweep(t.now)
	}
	return nil
}

// next returns when the loop must wake up if no event arrives.
func (t *Term) next() pair.Instant {
	next := min(t.now+longestRest, t.campaigns.look)
	if len(t.appointments) > 0 {
		next = min(next, t.appointments[0].at)
	}
	if len(t.late) > 0 {
		next = min(next, t.now+lateGap)
	}
	return next
}
