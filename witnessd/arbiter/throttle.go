package arbiter

import (
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// throttle lets the changes of thousands of pairs reach their hosts as fast as earlier ones are over. Each is followed
// by heartbeats and answers that say everything anew. If all began at once, all answers would be late, and new
// primaries, for which no mirror vouches, would lose their first lease. Failovers cost little and are decided at once,
// unless exposures wait; it is the news of them that is queued.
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
	// settleTime is for how long a new leader of a crowd tells no new primary, if it finds more of them than it has
	// slots: all hosts say everything anew then.
	settleTime = 3 * time.Second
	// warnEvery is how often the log says that exposures wait, or new primaries for longer than newsTime.
	warnEvery = 10 * time.Second
)

// open says whether a change may begin that is no failover.
func (th *throttle) open() bool { return th.free > 0 && len(th.queue) == 0 }

// admit says whether a decision may be proposed now, and gives it a slot if it needs one. What an operator has
// begun does not wait, nor what ends a change. Hosts go on speaking, so what is not admitted is decided again.
func (th *throttle) admit(ps *pairState, decision pair.Body, now pair.Instant) bool {
	switch decision.(type) {
	case pair.Begin:
		if !th.open() {
			return false
		}
	case pair.Announce:
		if ps.record.Stage != pair.StageReady {
			return true // without a slot: while new hosts keep coming, they would take all, and no pair would begin
		}
	case pair.EndProcedure:
		return true // without a slot: it follows a change that has had one, or its primary is lost
	case pair.Promote:
		if ps.record.Procedure == nil {
			return now >= th.putOffUntil // a failover: its slot comes when the new primary is told
		}
	case pair.Expose:
		if ps.record.Right == pair.RightSole {
			return true // without a slot: an agent can ask for this without end, and would take them all
		}
		if ps.record.Procedure == nil && !th.admitExposure(ps, now) { // that of a procedure has had its turn
			return false
		}
	}
	th.take(ps)
	return true
}

// admitExposure admits twice as many as there are slots, whatever else is under way: commits wait for them. When a site
// has taken the mirrors of thousands of primaries with it, more would make the answers too late for their leases.
func (th *throttle) admitExposure(ps *pairState, now pair.Instant) bool {
	switch {
	case ps.exposing:
	case th.exposing/2 < th.slots:
		ps.exposing = true
		th.exposing++
	default:
		th.putOffUntil = now.Add(newsTime)
	}
	return ps.exposing
}

func (th *throttle) take(ps *pairState) {
	if ps.slotUntil == 0 {
		th.free--
	}
	ps.slotUntil = pair.Never
}

// lineUp has a pair wait for a slot if it is failing over, by the decision of this leader or of one before. It has one
// turn in each epoch, so a host that never learns holds nobody up.
func (th *throttle) lineUp(ps *pairState, now pair.Instant) {
	if !ps.failsOver() || ps.queuedFor == ps.record.Epoch {
		return
	}
	ps.queuedFor = ps.record.Epoch
	if ps.queued == 0 {
		ps.queued, ps.passedOver, th.queue = now, false, append(th.queue, ps)
	}
}

func (ps *pairState) failsOver() bool {
	return ps.record.Procedure != nil && ps.record.Procedure.Kind == pair.KindFailover
}

// untold says whether a new primary still waits to hear of its promotion. One that its partner has told does not.
func (ps *pairState) untold() bool {
	return ps.queued != 0 && ps.failsOver() && ps.primarySaid().Epoch < ps.record.Epoch
}

// keptFrom says whether a host is to hear nothing of the pair now.
func (ps *pairState) keptFrom(h pair.HostID) bool { return ps.untold() && h == ps.record.Primary }

func (ps *pairState) primarySaid() *pair.Report {
	return &ps.watch.Seen[ps.member(ps.record.Primary)].Report
}

// postpone sees to it that the wait is not held against a new primary, unless that is silent and the former one is
// heard. If both are silent, this node may be the late one.
func (ps *pairState) postpone(now pair.Instant) {
	if !ps.untold() {
		return
	}
	r := ps.record
	if lost := ps.silent(r.Primary, now) && ps.watch.Fresh(*r, r.Mirror, now); !lost {
		ps.watch.Postpone(*r, now)
	}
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

// putOff says that a primary has to ask for its exposure again.
func (t *Term) putOff() {
	t.ExposuresWait()
	if t.throttle.warnedOfExposures.due(t.now) {
		t.Logger.Warn("exposures wait for their turn: more mirrors are lost than this node can follow at once",
			"under_way", t.throttle.exposing)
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

// tellQueued asks for the heartbeats of the new primaries whose turn it is; the answers tell them.
func (t *Term) tellQueued() {
	for th := &t.throttle; th.free > 0 && len(th.queue) > 0 && t.now >= t.tellsFrom; {
		t.read()
		ps := th.queue[0]
		th.queue[0], th.queue = nil, th.queue[1:]
		if !ps.passedOver && ps.silent(ps.record.Primary, t.now) { // if it is lost, it would keep its slot for long
			ps.passedOver, th.queue = true, append(th.queue, ps)
			continue
		}
		if waited := t.now.Sub(ps.queued); waited > newsTime && th.warnedOfFailovers.due(t.now) {
			t.Logger.Warn("failovers wait for their turn: more pairs change than this node can follow at once",
				"pairs", len(th.queue)+1, "waited", waited.Round(time.Millisecond))
		}
		untold := ps.untold() && !ps.forgotten
		ps.postpone(t.now)
		ps.queued = 0
		if untold {
			th.take(ps)
			t.step(ps, pair.Tick{})
			t.nudge(ps.record.Primary)
		}
	}
}
