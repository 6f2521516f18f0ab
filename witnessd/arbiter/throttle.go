package arbiter

import (
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// throttle lets the changes of thousands of pairs reach their hosts as fast as earlier ones are over. Each is followed
// by heartbeats and answers that say everything anew. If all began at once, all answers would be late, and new
// primaries, for which no mirror vouches, would lose their first lease. Failovers are decided at once, which costs
// little; it is the news of them that waits.
type throttle struct {
	slots  int
	free   int          // of them, one for each pair that changes; negative after changes that could not wait
	queue  []*pairState // whose new primary waits for one
	warned pair.Instant // when the log last said so
	// flood is until when primaries are believed to wait for their exposure, because one was put off.
	flood   pair.Instant
	flooded func() // see Options
}

const (
	// newsTime is for how long a change keeps its slot after it was recorded, if the primary does not say that it knows.
	newsTime = time.Second
	// settleTime is for how long a new leader of a crowd tells no new primary, if it finds more of them than it has
	// slots: all hosts say everything anew then.
	settleTime = 3 * time.Second
	// warnEvery is how often the log says that new primaries have waited for longer than newsTime.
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
	case pair.Promote:
		if ps.record.Procedure == nil {
			return now >= th.flood // a failover: its slot comes when the new primary is told
		}
	case pair.Expose:
		if ps.record.Right == pair.RightSole {
			return true // without a slot: an agent can ask for this without end, and would take them all
		}
		// Commits wait for it, so it has as many slots again. But when a site has taken the mirrors of thousands of
		// primaries with it, their leases come first: nobody vouches for them, and the answers would be too late.
		if -th.free >= th.slots && !ps.failsOver() {
			th.flood = now.Add(newsTime)
			th.flooded()
			return false
		}
	}
	th.take(ps)
	return true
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
		ps.queued, th.queue = now, append(th.queue, ps)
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

// postpone sees to it that the wait is not held against a new primary, unless that is silent while the former one could
// take over again. Where both seem silent it may be this node that is late, and all that were given up would be told at
// once.
func (ps *pairState) postpone(now pair.Instant) {
	if r := ps.record; ps.untold() && !(ps.silent(r.Primary, now) && ps.watch.Fresh(*r, r.Mirror, now)) {
		ps.watch.Postpone(*r, now)
	}
}

// update frees a pair's slot when its primary knows of the change, or has had the time to. That it is silent frees none:
// all seem so when this node is late.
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
}

// tellQueued asks for the heartbeats of the new primaries whose turn it is; the answers tell them.
func (t *Term) tellQueued() {
	for th := &t.throttle; th.free > 0 && len(th.queue) > 0 && t.now >= t.tellsFrom; {
		t.read()
		ps := th.queue[0]
		if waited := t.now.Sub(ps.queued); waited > newsTime && (th.warned == 0 || t.now.Sub(th.warned) >= warnEvery) {
			th.warned = t.now
			t.Logger.Warn("failovers wait for their turn: more pairs change than this node can follow at once",
				"pairs", len(th.queue), "waited", waited.Round(time.Millisecond))
		}
		untold := ps.untold() && !ps.forgotten
		ps.postpone(t.now)
		th.queue[0], th.queue, ps.queued = nil, th.queue[1:], 0
		if untold {
			th.take(ps)
			t.step(ps, pair.Tick{})
			t.nudge(ps.record.Primary)
		}
	}
}
