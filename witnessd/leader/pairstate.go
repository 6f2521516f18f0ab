package leader

import (
	"fmt"
	"maps"
	"time"

	"golang.org/x/time/rate"

	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// pairState is the term's state of one pair. Its record matches its watch, and may lag behind the ledger but is
// never ahead.
type pairState struct {
	record *pair.Record // never changed in place: answers share it
	watch  pair.Watch
	// decisionDue is when the passage of time alone can next change a decision.
	decisionDue pair.Instant
	// timerAt is the time of the pair's earliest timer; see timerHeap.
	timerAt   pair.Instant
	forgotten bool // dropped from the term; timers may still refer to it

	// proposal numbers the pair's proposals, so that a late outcome is not mistaken for the current one.
	proposal uint64
	// applied is the index of the last proposal's entry, once it is known to have been applied; else 0.
	applied uint64
	// currentCall is the admin call that is being handled. waiter is the call that waits for the pending change.
	currentCall *adminCall
	waiter      *adminCall
	// claimed is the instance that the pending change would add to the pair, if any.
	claimed     instanceKey
	startsDrill bool  // the pending change would start a drill
	pausedAt    int64 // see campaign.Pair
	resumedAt   int64 // likewise
	// unknownSince is when the outcome of the pending change became unknown, or zero.
	unknownSince pair.Instant
	// dropAt is when to notify the pair that its change was dropped. Repeated drops back off, or a bug in the
	// rules could fill the log at disk speed.
	dropAt pair.Instant
	drops  int
	// changeQuotas limit the changes that each host may request; see minChangeInterval.
	changeQuotas map[pair.HostID]*rate.Limiter
	loggedMarks  lineage.Marks // as of the last batch

	checks []*settingsCheck // dry runs in progress, oldest first
}

const (
	// dropDelay doubles with each consecutive drop, up to maxDropDelay.
	dropDelay    = 25 * time.Millisecond
	maxDropDelay = 500 * time.Millisecond
)

func dropBackoff(drops int) time.Duration { return min(dropDelay<<min(drops, 10), maxDropDelay) }

// newPairState begins to watch a pair whose hosts may take one report interval to report.
func (t *Term) newPairState(r pair.Record, interval time.Duration) *pairState {
	t.steps.Add(1) // a throttled node that loads a large fleet is slow, not stuck
	return &pairState{
		record: &r, watch: pair.NewWatchWithInterval(r, t.number, t.now, interval), timerAt: pair.Never,
		pausedAt: r.Changed,
	}
}

// updateQuotas gives each host of the record a change quota, which it keeps in any role.
func (ps *pairState) updateQuotas() {
	if ps.changeQuotas == nil {
		ps.changeQuotas = make(map[pair.HostID]*rate.Limiter)
	}
	maps.DeleteFunc(ps.changeQuotas, func(h pair.HostID, _ *rate.Limiter) bool {
		_, listed := ps.record.Host(h)
		return !listed
	})
	for _, m := range ps.record.Hosts() {
		if ps.changeQuotas[m.Host] == nil {
			ps.changeQuotas[m.Host] = rate.NewLimiter(rate.Every(minChangeInterval), changeBurst)
		}
	}
}

// addPair adds a pair to the term's indexes.
func (t *Term) addPair(ps *pairState) {
	t.pairs[ps.record.ID] = ps
	t.names[ps.record.Name] = ps
	t.indexHosts(ps)
	ps.updateQuotas()
	for _, m := range ps.record.Hosts() {
		t.claims[instanceKey{m.Host, m.Instance}] = ps.record.Name
	}
}

// indexHosts adds a pair to its hosts. Entries for hosts without an agent are small and bounded by the number of pairs.
func (t *Term) indexHosts(ps *pairState) {
	for _, m := range ps.record.Hosts() {
		h := t.ensureHost(m.Host)
		if len(h.pairs) == 0 {
			t.pairedHosts++
		}
		h.pairs = insertByID(h.pairs, ps)
	}
}

// unindexHosts removes a pair from the hosts and instance claims of record r.
func (t *Term) unindexHosts(ps *pairState, r pair.Record) {
	for _, m := range r.Hosts() {
		if h := t.hosts[m.Host]; h != nil && len(h.pairs) > 0 {
			h.pairs = withoutPair(h.pairs, ps)
			if len(h.pairs) == 0 {
				t.pairedHosts--
			}
		}
		delete(t.claims, instanceKey{m.Host, m.Instance})
	}
}

// applyChange applies one ledger change to the record, the indexes and the watch together.
func (t *Term) applyChange(c *ledger.Change) {
	if c.Cluster != nil {
		t.applyClusterChange(*c.Cluster)
		return
	}
	if c.Body == nil {
		t.campaigns.nextCheck = 0 // a campaign may have started; node changes do not matter here
		return
	}
	t.updateNow()
	ps := t.pairs[c.After.ID]
	switch {
	case ps == nil && c.After.Stage == pair.StageRemoved:
		return
	case ps == nil:
		ps = t.newPairState(c.After, 0) // its hosts are nudged
	case c.Before.Revision != ps.record.Revision:
		if c.After.Revision <= ps.record.Revision {
			return // already included in the records that the term loaded
		}
		panic(fmt.Sprintf("leader: pair %s goes from revision %v to %v, the term holds %v",
			c.After.Name, c.Before.Revision, c.After.Revision, ps.record.Revision))
	default:
		t.unindexHosts(ps, *ps.record)
		if !ps.watch.IsPreempting() {
			t.releaseClaims(ps)
		}
	}
	ps.record = new(c.After)
	ps.drops = 0
	ps.dropAt = 0
	ps.unknownSince = 0
	if c.Before.Mode == pair.ModeAutomatic {
		ps.pausedAt = c.After.Changed
	} else if c.After.Mode == pair.ModeAutomatic {
		ps.resumedAt = c.After.Changed
	}
	if t.answerAwaitsChange { // an answer may be waiting for this change
		t.oldestMark = 0
	}
	t.addPair(ps)
	waiter := ps.waiter
	ps.waiter = nil
	ps.currentCall = waiter
	t.stepPair(ps, pair.Applied{Before: c.Before, Body: c.Body})
	ps.currentCall = nil
	if ps.waiter != nil {
		return // the change has only made way for the waiter's own
	}
	t.releaseClaims(ps)
	switch b := c.Body.(type) {
	case pair.Create:
		waiter = t.takeCreateCall(b.Name)
	case pair.RemoveReplica:
		t.nudgeHost(b.Host) // the pair nudges only its remaining hosts
	}
	waiter.sendReply(Reply{Live: t.snapshotPair(ps), Procedure: procedureOf(c), Created: c.Before.ID == ""}, nil)
	if c.After.Stage == pair.StageRemoved {
		t.forgetPair(ps)
	}
}

// procedureOf returns the id of the procedure that a change started, or "".
func procedureOf(c *ledger.Change) string {
	if s, ok := c.Body.(pair.StartProcedure); ok {
		return s.Procedure.ID
	}
	return ""
}

// stepPair runs [pair.StepLimited] through the work queue and executes its actions. It is the only place where a
// pair.Watch changes. For a confirmed heartbeat it returns the answer.
func (t *Term) stepPair(ps *pairState, ev pair.Event) (answer pair.Answer) {
	waited := ps.watch.Waiting()
	actions := t.queue.Step(ps, ps.record, &ps.watch, ev, t.now)
	if waits := ps.watch.Waiting(); waits != waited {
		t.reportQueued(waits)
	}
	for _, action := range actions {
		switch a := action.(type) {
		case pair.Answer:
			answer = a
		case pair.Propose:
			t.proposeCommand(ps, a)
		case pair.Reply:
			t.deliverReply(ps, a)
		case pair.Nudge:
			if recordsNote(ev) || t.needsNudge(ps, a.Host) {
				t.nudgeHost(a.Host)
			}
		case pair.RunFence:
			t.startFence(ps, a)
		default:
			panic(fmt.Sprintf("leader: unknown action %T", action))
		}
	}
	switch ev.(type) {
	case pair.Confirmed: // this evaluates only the request, so an expired deadline is still due
	case pair.AdminCall: // so does this, but even without a command it may permit a decision, and no report may follow
		ps.decisionDue = t.now
		t.scheduleTimer(ps)
	default:
		ps.decisionDue = pair.Due(*ps.record, ps.watch, t.now)
		t.scheduleTimer(ps)
		if ps.watch.MarksAreUrgent(ps.record, ps.loggedMarks, t.now) {
			t.markLog.urgent[ps.record.ID] = ps
		}
	}
	return answer
}

func insertByID(pairs []*pairState, ps *pairState) []*pairState {
	for i, other := range pairs {
		switch {
		case other == ps:
			return pairs
		case ps.record.ID < other.record.ID:
			return append(pairs[:i:i], append([]*pairState{ps}, pairs[i:]...)...)
		}
	}
	return append(pairs, ps)
}

func withoutPair(pairs []*pairState, ps *pairState) []*pairState {
	var kept []*pairState
	for _, other := range pairs {
		if other != ps {
			kept = append(kept, other)
		}
	}
	return kept
}
