package leader

import (
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// overloadLogInterval is how often the log repeats that changes are queued.
const overloadLogInterval = 10 * time.Second

// enqueueArrivals moves a heartbeat, and all that have arrived with it, into the queue.
func (t *Term) enqueueArrivals(first *session) {
	t.queue.PushHeartbeat(first, first.needsLease())
	for range len(t.arrivals) {
		s := <-t.arrivals
		t.queue.PushHeartbeat(s, s.needsLease())
	}
}

// runQueue does one batch of the queue's work, so that answers and commits are not held up behind all of it.
func (t *Term) runQueue() {
	t.updateNow()
	for range batchSize {
		if !t.queue.RunNext(t.dequeueHeartbeat, func(ps *pairState) { t.stepPair(ps, pair.Admitted{}) }) {
			return
		}
	}
}

// reportQueued counts and logs a change that has to wait for a slot, if clients wait with it.
func (t *Term) reportQueued(priority pair.Priority) {
	switch priority {
	case pair.PriorityExposure:
		t.Observer.PutOff("exposure")
	case pair.PriorityPromotion:
		t.Observer.PutOff("failover")
	case pair.PriorityNone, pair.PriorityRoutine:
		return
	}
	if t.now >= t.nextOverloadLog {
		t.nextOverloadLog = t.now.Add(overloadLogInterval)
		t.Logger.Warn("failovers or exposures are queued: more pairs need a change than the leader handles at once",
			"limit", t.ChangesAtOnce)
	}
}
