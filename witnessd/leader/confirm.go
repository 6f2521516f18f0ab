package leader

import (
	"math"
	"slices"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// pendingRequest is a heartbeat or an admin call that waits for a quorum to confirm the leadership (rule R2).
type pendingRequest struct {
	mark   uint64
	admin  *adminCall // nil for a heartbeat
	urgent bool       // clients or an operator wait for the answer

	// The remaining fields are set for a heartbeat.
	session        *session
	sequence       uint64
	highest        uint64 // as in Answer.HighestSequence
	receipt        pair.Instant
	leaseRequests  []pair.ID      // pairs for which a lease is requested
	unmatchedPairs []pair.ID      // reported pairs that may no longer include the host
	cluster        *ClusterReport // nil: the heartbeat has none, or the host was in no cluster
	// changing is the pair whose pending change the host waits for, or nil. proposal is that change's number.
	changing *pairState
	proposal uint64
}

// changeWaitTimeout bounds how long an answer waits for a change.
const changeWaitTimeout = 500 * time.Millisecond

// waitsForChange reports whether an answer should wait for a pending exposure or promotion. That change commits in the
// next quorum round, like the confirmation, and clients are blocked on it. Answering without it would cost the
// agent two more round trips.
func (t *Term) waitsForChange(q *pendingRequest) bool {
	return q.changing != nil && q.changing.watch.Pending.Active && t.now.Sub(q.receipt) < changeWaitTimeout &&
		q.changing.proposal == q.proposal
}

// awaitConfirmation queues a request for confirmation, at most two per session. The older one keeps its position, or
// heartbeats that outpace confirmations would never be answered. The newer one is replaced by the next heartbeat.
func (t *Term) awaitConfirmation(q *pendingRequest) {
	if q.urgent {
		t.urgentMark = max(t.urgentMark, q.mark)
	}
	switch s := q.session; {
	case s == nil && t.adminCalls >= maxAdminCalls:
		q.admin.sendReply(Reply{}, ErrBusy)
		return
	case s == nil:
		t.adminCalls++
	case s.unconfirmed == 2:
		*s.newest = *q
		return
	default:
		s.unconfirmed++
		s.newest = q
	}
	t.waiting = append(t.waiting, q)
	t.oldestMark = min(t.oldestMark, q.mark)
}

// expediteConfirmation starts a confirmation round for urgent requests instead of waiting for Raft's next heartbeat.
// Only one such round is in flight, so under load each serves many requests.
func (t *Term) expediteConfirmation(confirmed uint64) {
	if t.urgentMark > confirmed && t.hurriedMark <= confirmed {
		t.hurriedMark = t.urgentMark
		t.Log.Hurry()
	}
}

// answerConfirmed handles all requests whose marks are confirmed; one quorum round serves them all. It returns false if
// this node is no longer the leader.
func (t *Term) answerConfirmed() bool {
	if len(t.waiting) == 0 {
		return true
	}
	mark, leading := t.Log.Confirmed(uint64(t.number))
	if !leading {
		return false
	}
	t.expediteConfirmation(mark)
	if t.oldestMark > mark {
		return true
	}
	// Marks are taken concurrently, so the queue is only roughly sorted.
	t.oldestMark = math.MaxUint64
	t.answerAwaitsChange = false
	var ready []*pendingRequest
	t.waiting = slices.DeleteFunc(t.waiting, func(q *pendingRequest) bool {
		switch {
		case q.mark > mark:
			t.oldestMark = min(t.oldestMark, q.mark)
			return false
		case t.waitsForChange(q): // checked again after the next change, and with every later request
			t.answerAwaitsChange = true
			return false
		}
		ready = append(ready, q)
		return true
	})
	t.allPairs = nil
	t.updateNow()
	for _, q := range ready {
		if q.admin != nil {
			t.adminCalls--
			t.steps.Add(1) // thousands of calls can make one iteration long
			if q.admin.tryClaim() {
				q.admin.handle(q.admin)
			}
			continue
		}
		q.session.unconfirmed--
		t.sendAnswer(q)
	}
	t.allPairs = nil
	return true
}

// sendAnswer sends an agent the records of its pairs, and the leases and the vote that can be granted now.
func (t *Term) sendAnswer(q *pendingRequest) {
	h := q.session.host
	host := q.session.agent.Host
	incarnation := q.session.agent.Incarnation
	active := h.agent.ID == q.session.agent.ID && h.agent.Start == q.session.agent.Start
	if !active && (incarnation == "" || incarnation == h.agent.Incarnation) {
		return // a newer start of the agent has replaced this one
	}
	a := Answer{
		Sequence: q.sequence, Term: t.number, Pairs: make([]PairAnswer, 0, len(h.pairs)),
		ReportInterval: t.reportInterval(), HighestSequence: q.highest,
	}
	var run ProgramOrder
	if c, ok := t.Ledger.Drain(host); ok && c.Kind == campaign.Run && h.program.Campaign != c.ID {
		run = ProgramOrder{Campaign: c.ID, Program: c.Program}
	}
	for _, ps := range h.pairs {
		decision := t.stepPair(ps, pair.Confirmed{
			Host: host, Incarnation: incarnation, Receipt: q.receipt, AskLease: slices.Contains(q.leaseRequests, ps.record.ID),
		})
		report, _, _ := ps.watch.SeenOf(*ps.record, host, t.now)
		a.Pairs = append(a.Pairs, PairAnswer{
			Record: ps.record, Lease: decision.Lease, Refused: decision.Refused, Mute: decision.Mute,
			Released:      ps.watch.Released,
			HooksRecorded: ps.watch.HooksRecorded(*ps.record, host, q.session.agent.Start),
			Shared:        report.Shared.Revision, Run: run, MirrorDrained: t.mirrorDrained(ps),
			IncumbentAge: decision.IncumbentAge, PartnerIncarnation: decision.PartnerIncarnation, Challenge: decision.Challenge,
			SiteCandidate: decision.SiteCandidate, Task: decision.Task, Marks: decision.Marks,
			SettingsCheck: ps.nextSettingsCheck(host), LocalDataCheck: decision.LocalDataCheck,
		})
	}
	for _, id := range q.unmatchedPairs {
		if t.hostLeftPair(id, host) {
			a.Removed = append(a.Removed, id)
			// A record from a backup of a forming pair does not know which host has become the primary.
			if r, ok := t.Ledger.Pair(id); ok && r.Epoch > 0 && r.Primary != host {
				a.Superseded = append(a.Superseded, id)
			}
		}
	}
	if h.cluster != nil {
		a.Cluster = t.answerCluster(h.cluster, q)
	}
	q.session.out.Answer(a)
	t.Observer.Answered(time.Duration(t.now - q.receipt))
}

// hostLeftPair reports whether a host is known to have left a pair. It returns false for an unknown pair, which the
// witness may have lost in a restore.
func (t *Term) hostLeftPair(id pair.ID, h pair.HostID) bool {
	if ps := t.pairs[id]; ps != nil {
		_, member := ps.record.Host(h)
		return !member && ps.record.Stage == pair.StageReady
	}
	r, ok := t.Ledger.Pair(id)
	return ok && r.Stage == pair.StageRemoved
}
