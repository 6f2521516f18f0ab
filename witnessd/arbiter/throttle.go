package arbiter

import (
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// throttle lets the changes of thousands of pairs reach their hosts as fast as earlier ones are over. Each is followed
// by heartbeats and answers that say everything anew. If all began at once, all answers would be late. Failovers cost
// little and are decided at once, unless exposures wait; it is the news of them that is queued (queue.go).
type throttle struct {
	slots int
	free  int          // of them, one for each pair that changes; negative after changes that could not wait
	queue []*pairState // whose new primary waits for one

	exposing    int          // how many of the changes under way are exposures that a primary has asked for by itself
	putOffUntil pair.Instant // until when more of those are believed to wait

	warnedOfFailovers, warnedOfExposures warning
}

const (
	// newsTime is for how long a change keeps its slot after it was recorded, if the primary does not say that it knows.
	newsTime = time.Second
	// warnEvery is how often the log says that exposures wait, or new primaries for longer than newsTime.
	warnEvery = 10 * time.Second
)

// open says whether a change may begin that is no failover.
func (th *throttle) open() bool { return th.free > 0 && len(th.queue) == 0 }

// kind is how the throttle treats a change.
type kind int

const (
	immediate kind = iota // it has a slot, free or not: an operator has begun it, or tell has seen to the room
	slotless              // it neither waits nor has others wait
	beginning             // it waits until the throttle is open
	exposure              // it waits while too many others of its kind are under way
	failover              // it waits while exposures do; its slot comes when the new primary is told
)

func kindOf(r *pair.Record, decision pair.Body) kind {
	switch decision.(type) {
	case pair.Begin:
		return beginning
	case pair.Announce:
		if r.Stage != pair.StageReady {
			return slotless // while new hosts keep coming, they would take all, and no pair would begin
		}
	case pair.EndProcedure:
		return slotless // it follows a change that has had a slot, or its primary is lost
	case pair.Promote:
		if r.Procedure == nil {
			return failover
		}
	case pair.Expose:
		if r.Right == pair.RightSole {
			return slotless // an agent can ask for this without end, and would take them all
		}
		if r.Procedure == nil { // that of a procedure has had its turn
			return exposure
		}
	}
	return immediate
}

// mayPropose says whether a decision may be proposed now, and gives it a slot if it needs one. Hosts go on speaking, so
// what may not is decided again.
func (t *Term) mayPropose(ps *pairState, decision pair.Body) bool {
	th := &t.throttle
	switch kindOf(ps.record, decision) {
	case slotless:
		return true
	case failover:
		return t.now >= th.putOffUntil
	case beginning:
		if !th.open() {
			return false
		}
	case exposure:
		if !th.admitExposure(ps) {
			t.putOff()
			return false
		}
	case immediate:
	}
	th.take(ps)
	return true
}

// admitExposure admits twice as many as there are slots, whatever else is under way: commits wait for them. When a
// site has taken the mirrors of thousands of primaries with it, more would make the answers too late for their leases.
func (th *throttle) admitExposure(ps *pairState) bool {
	if !ps.exposing && th.exposing/2 < th.slots {
		ps.exposing = true
		th.exposing++
	}
	return ps.exposing
}

// putOff says that a primary has to ask for its exposure again.
func (t *Term) putOff() {
	t.throttle.putOffUntil = t.now.Add(newsTime)
	t.Observer.PutOff("exposure")
	if t.throttle.warnedOfExposures.due(t.now) {
		t.Logger.Warn("exposures wait for their turn: more mirrors are lost than this node can follow at once",
			"under_way", t.throttle.exposing)
	}
}

func (th *throttle) take(ps *pairState) {
	if ps.slotUntil == 0 {
		th.free--
	}
	ps.slotUntil = pair.Never
}

// update frees a pair's slot when its primary knows of the change, or has had the time to. Silence frees none: when
// this node is late, all hosts seem silent.
func (th *throttle) update(ps *pairState, now pair.Instant) {
	if ps.slotUntil == 0 || ps.slotUntil == pair.Never && ps.watch.Pending.Active {
		return
	}
	ps.slotUntil = min(ps.slotUntil, now.Add(newsTime))
	if now >= ps.slotUntil || ps.primarySaid().Revision >= ps.record.Revision {
		th.release(ps)
	}
}

// release frees a pair's slot, if it has one.
func (th *throttle) release(ps *pairState) {
	if ps.slotUntil != 0 {
		ps.slotUntil = 0
		th.free++
	}
	if ps.exposing {
		ps.exposing = false
		th.exposing--
	}
}

// warning is when the log last said something; zero: never.
type warning pair.Instant

// due says whether to say it again now.
func (w *warning) due(now pair.Instant) bool {
	if *w != 0 && now.Sub(pair.Instant(*w)) < warnEvery {
		return false
	}
	*w = warning(now)
	return true
}
