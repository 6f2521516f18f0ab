package leader

import (
	"container/heap"
	"fmt"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// pairTimer schedules the evaluation of a pair in the absence of events.
type pairTimer struct {
	at   pair.Instant
	pair *pairState
}

// timerHeap is a min-heap by time. Most pairs wait for the end of a lease that is constantly renewed, so an
// outdated early timer stays in the heap and is rescheduled when it fires.
type timerHeap []pairTimer

// Len, Less, Swap, Push and Pop implement heap.Interface.
func (a timerHeap) Len() int           { return len(a) }
func (a timerHeap) Less(i, j int) bool { return a[i].at < a[j].at }
func (a timerHeap) Swap(i, j int)      { a[i], a[j] = a[j], a[i] }
func (a *timerHeap) Push(x any)        { *a = append(*a, x.(pairTimer)) }
func (a *timerHeap) Pop() any {
	last := len(*a) - 1
	x := (*a)[last]
	(*a)[last] = pairTimer{}
	*a = (*a)[:last]
	return x
}

// nextDeadline returns the next instant at which the passage of time can affect the pair.
func (ps *pairState) nextDeadline() pair.Instant {
	due := ps.decisionDue
	if ps.dropAt != 0 {
		due = min(due, ps.dropAt)
	}
	if ps.unknownSince != 0 {
		due = min(due, ps.unknownSince+unknownOutcomeTimeout+1)
	}
	return due
}

// scheduleTimer ensures that a timer fires no later than the pair's next deadline.
func (t *Term) scheduleTimer(ps *pairState) {
	if due := ps.nextDeadline(); due < ps.timerAt {
		ps.timerAt = due
		heap.Push(&t.timers, pairTimer{due, ps})
	}
}

// tick handles expired timers and periodic work.
func (t *Term) tick() error {
	t.updateNow()
	t.retryThrottled()
	for len(t.timers) > 0 && t.timers[0].at <= t.now {
		a := heap.Pop(&t.timers).(pairTimer)
		ps := a.pair
		if a.at != ps.timerAt || ps.forgotten {
			continue // superseded by an earlier timer, or the pair was removed
		}
		ps.timerAt = pair.Never
		switch {
		case ps.unknownSince != 0 && t.now > ps.unknownSince+unknownOutcomeTimeout:
			return fmt.Errorf("pair %s in term %d: %w", ps.record.Name, t.number, ErrOutcomeUnknown)
		case ps.dropAt != 0 && t.now >= ps.dropAt:
			ps.dropAt = 0
			t.stepPair(ps, pair.Dropped{})
		case t.now >= ps.decisionDue:
			t.stepPair(ps, pair.Tick{})
		}
		t.scheduleTimer(ps)
	}
	if t.now >= t.campaigns.nextCheck {
		t.advanceCampaigns()
	}
	if t.now >= t.schedule.Next {
		t.scanWindows()
	}
	if t.now >= t.sick.Next {
		t.leaveSickPrimaries()
	}
	if t.now >= t.swept+sweepInterval {
		t.swept = t.now
		t.forgetIdleHosts(t.now)
	}
	t.logMarks()
	return t.tickClusters()
}

// nextWakeup returns when the loop must wake up if no event arrives.
func (t *Term) nextWakeup() pair.Instant {
	next := min(t.now+maxSleepInterval, t.campaigns.nextCheck, t.schedule.Next, t.clusters.nextCheck,
		t.sick.Next, t.markLog.nextDeadline())
	if len(t.timers) > 0 {
		next = min(next, t.timers[0].at)
	}
	if len(t.throttled) > 0 {
		next = min(next, t.now+throttleRetryDelay)
	}
	return next
}
