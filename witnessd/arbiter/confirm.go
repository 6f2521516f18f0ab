package arbiter

import (
	"math"
	"slices"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// question is what waits for its confirmation (rule R2): a heartbeat's request, or what an operator asks.
type question struct {
	mark    uint64
	inquiry *inquiry // nil: it is a heartbeat's
	urgent  bool     // clients or an operator wait for the answer
	request
	// changing is the pair of which the host waits for a change that is being decided, and proposal the number of that;
	// nil: none.
	changing *pairState
	proposal uint64
}

// changeTime bounds how long an answer waits for a change.
const changeTime = 500 * time.Millisecond

// early says whether an answer is better given in a moment. An exposure or a promotion needs the log's next exchange
// with a quorum, as the confirmation does, and clients wait for it. An agent that hears of it only when it asks again
// waits two more round trips.
func (t *Term) early(q *question) bool {
	return q.changing != nil && q.changing.watch.Pending.Active && t.now.Sub(q.receipt) < changeTime &&
		q.changing.proposal == q.proposal
}

// request is the part of a heartbeat that is to be answered.
type request struct {
	session  *session
	sequence uint64
	receipt  pair.Instant
	asks     []pair.ID // pairs for which a lease is asked
	strays   []pair.ID // pairs that the heartbeat names and that may not be the host's any more
}

// wait queues a question. Of one session two can wait. The older one keeps its place, or heartbeats that come faster
// than confirmations would put off their answer for ever; the newer one gives way to the next, whose answer says more.
func (t *Term) wait(q *question) {
	if q.urgent {
		t.urgentMark = max(t.urgentMark, q.mark)
	}
	switch s := q.session; {
	case s == nil && t.inquiries >= inquiryRoom:
		q.inquiry.reply(Reply{}, ErrBusy)
		return
	case s == nil:
		t.inquiries++
	case s.waits == 2:
		*s.newest = *q
		return
	default:
		s.waits++
		s.newest = q
	}
	t.waiting = append(t.waiting, q)
	t.oldest = min(t.oldest, q.mark)
}

// hurry spares urgent questions the wait for Raft's next heartbeat. One such exchange is in flight at a time, so under
// load each serves many questions.
func (t *Term) hurry(confirmed uint64) {
	if t.urgentMark > confirmed && t.hurriedMark <= confirmed {
		t.hurriedMark = t.urgentMark
		t.Log.Hurry()
	}
}

// confirm answers all questions whose marks are confirmed; one exchange with a quorum serves them all. It
// says false if this node is found not to lead any more.
func (t *Term) confirm() bool {
	if len(t.waiting) == 0 {
		return true
	}
	mark, leading := t.Log.Confirmed(uint64(t.number))
	if !leading {
		return false
	}
	t.hurry(mark)
	if t.oldest > mark {
		return true
	}
	// Marks are taken by many goroutines, so the queue is only nearly in their order.
	t.oldest, t.held = math.MaxUint64, false
	var ready []*question
	t.waiting = slices.DeleteFunc(t.waiting, func(q *question) bool {
		switch {
		case q.mark > mark:
			t.oldest = min(t.oldest, q.mark)
			return false
		case t.early(q): // the next change has it looked at again, and so does every later question
			t.held = true
			return false
		}
		ready = append(ready, q)
		return true
	})
	t.overview = nil
	t.read()
	for _, q := range ready {
		if q.inquiry != nil {
			t.inquiries--
			if q.inquiry.take() {
				q.inquiry.hear(q.inquiry)
			}
			continue
		}
		q.session.waits--
		t.answer(&q.request)
	}
	t.overview = nil
	return true
}

// answer tells an agent the records of its pairs, with what leases may be granted now.
func (t *Term) answer(q *request) {
	h, host := q.session.host, q.session.agent.Host
	incarnation := q.session.agent.Incarnation
	speaks := h.agent.ID == q.session.agent.ID && h.agent.Start == q.session.agent.Start
	if !speaks && (incarnation == "" || incarnation == h.agent.Incarnation) {
		return // a newer start speaks for the host
	}
	a := Answer{
		Sequence: q.sequence, Term: t.number, Pairs: make([]PairAnswer, 0, len(h.pairs)),
		ReportInterval: t.reportInterval(), Slower: Slower(t.pairedHosts),
	}
	var run ProgramOrder
	if c, ok := t.Ledger.Drain(host); ok && c.Kind == campaign.Run && h.program.Campaign != c.ID {
		run = ProgramOrder{Campaign: c.ID, Program: c.Program}
	}
	for _, ps := range h.pairs {
		said := t.step(ps, pair.Confirmed{
			Host: host, Incarnation: incarnation, Receipt: q.receipt, AskLease: slices.Contains(q.asks, ps.record.ID),
		})
		report := &ps.watch.Seen[ps.member(host)].Report
		a.Pairs = append(a.Pairs, PairAnswer{
			Record: ps.record, Lease: said.Lease, Refused: said.Refused, Mute: said.Mute, Released: ps.watch.Released,
			HooksRecorded: ps.watch.HooksRecorded(*ps.record, host, q.session.agent.Start),
			Shared:        report.Shared.Revision, Run: run, MirrorDrained: t.mirrorDrained(ps),
			IncumbentAge: said.IncumbentAge, PartnerIncarnation: said.PartnerIncarnation, Challenge: said.Challenge,
		})
	}
	for _, id := range q.strays {
		if t.gone(id, host) {
			a.Removed = append(a.Removed, id)
		}
	}
	q.session.out.Answer(a)
	t.Observer.Answered(time.Duration(t.now - q.receipt))
}

// gone says whether a pair that an agent remembers is known not to be the host's any more. A pair of which
// nothing is known may be one that a restored witness has forgotten; nothing is said of that.
func (t *Term) gone(id pair.ID, h pair.HostID) bool {
	if ps := t.pairs[id]; ps != nil {
		_, member := ps.record.Member(h)
		return !member && ps.record.Stage == pair.StageReady
	}
	r, ok := t.Ledger.Pair(id)
	return ok && r.Stage == pair.StageRemoved
}
