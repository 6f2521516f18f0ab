package arbiter

import (
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// throttle lets the changes of thousands of pairs begin as fast as earlier ones are over. Each is followed by
// heartbeats and answers that say everything anew. If all began at once, all answers would be late, and new primaries,
// for which no mirror vouches, would lose their first lease.
type throttle struct {
	free   int          // slots, one for each pair that changes; negative after changes that could not wait
	queue  []*pairState // whose failover waits for one
	warned pair.Instant // when the log last said so
}

const (
	// newsTime is for how long a change keeps its slot after it was recorded, if the primary does not say that it knows.
	newsTime = time.Second
	// warnEvery is how often the log says that failovers have waited for longer than that.
	warnEvery = 10 * time.Second
)

// open says whether a change may begin that is no failover.
func (th *throttle) open() bool { return th.free > 0 && len(th.queue) == 0 }

// admit gives a decision its slot; false: it has to wait, and is made anew then, for a primary may be back meanwhile.
// What an operator has begun does not wait, nor what commits wait for, nor what ends a change.
func (th *throttle) admit(ps *pairState, decision pair.Body, now pair.Instant) bool {
	switch decision.(type) {
	case pair.Begin:
		if !th.open() {
			return false // its hosts go on speaking
		}
	case pair.Promote:
		if th.free <= 0 && ps.slotUntil == 0 && ps.record.Procedure == nil {
			if ps.queued == 0 {
				ps.queued, th.queue = now, append(th.queue, ps)
			}
			return false
		}
	case pair.Expose:
		if ps.record.Right == pair.RightSole {
			return true // without a slot: an agent can ask for this without end, and would take them all
		}
	}
	if ps.slotUntil == 0 {
		th.free--
	}
	ps.slotUntil = pair.Never
	return true
}

// update frees a pair's slot when its change is over and its primary knows of it.
func (th *throttle) update(ps *pairState, now pair.Instant) {
	if ps.slotUntil == 0 || ps.slotUntil == pair.Never && ps.watch.Pending.Active {
		return
	}
	ps.slotUntil = min(ps.slotUntil, now.Add(newsTime))
	r := ps.record
	said, _, _ := ps.watch.SeenOf(*r, r.Primary, now)
	if now >= ps.slotUntil || said.Revision >= r.Revision || !ps.watch.Fresh(*r, r.Primary, now) {
		th.release(ps)
	}
}

// release frees a pair's slot, if it has one.
func (th *throttle) release(ps *pairState) {
	if ps.slotUntil != 0 {
		ps.slotUntil = 0
		th.free++
	}
}

// stepQueued looks at the pairs whose turn it is.
func (t *Term) stepQueued() {
	for th := &t.throttle; th.free > 0 && len(th.queue) > 0; {
		t.read()
		ps := th.queue[0]
		if waited := t.now.Sub(ps.queued); waited > newsTime && (th.warned == 0 || t.now.Sub(th.warned) >= warnEvery) {
			th.warned = t.now
			t.Logger.Warn("failovers wait for their turn: more pairs change than this node can follow at once",
				"pairs", len(th.queue), "waited", waited.Round(time.Millisecond))
		}
		th.queue[0], th.queue, ps.queued = nil, th.queue[1:], 0
		if t.pairs[ps.record.ID] == ps {
			t.step(ps, pair.Tick{})
		}
	}
}
