package arbiter

import (
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// New primaries wait in the throttle's queue, and are told of their promotion when there is a slot. Told all at once,
// they would lose their first lease, and no mirror vouches for them.

// settleTime is for how long a new leader of a crowd tells no new primary, if it finds more of them than it has slots:
// all hosts say everything anew then.
const settleTime = 3 * time.Second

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
		waited, untold := t.now.Sub(ps.queued), ps.untold() && !ps.forgotten
		if untold && (waited > newsTime || len(th.queue) >= th.free) {
			t.Observer.PutOff("failover")
		}
		if waited > newsTime && th.warnedOfFailovers.due(t.now) {
			t.Logger.Warn("failovers wait for their turn: more pairs change than this node can follow at once",
				"pairs", len(th.queue)+1, "waited", waited.Round(time.Millisecond))
		}
		ps.postpone(t.now)
		ps.queued = 0
		if untold {
			th.take(ps)
			t.step(ps, pair.Tick{})
			t.nudge(ps.record.Primary)
		}
	}
}
