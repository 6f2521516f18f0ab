package arbiter

import (
	"fmt"
	"time"

	"golang.org/x/time/rate"

	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// pairState is what the term holds of one pair. Its record is that which the watch was told of, and so may be
// a moment behind the ledger's; never ahead.
type pairState struct {
	record *pair.Record // never changed in place: answers share it
	watch  pair.Watch
	// decides is when the passing of time alone can next change a decision.
	decides pair.Instant
	// appointed is when it is looked at next, see appointments.
	appointed pair.Instant
	forgotten bool // it is not the term's any more; appointments may still have it

	// proposal counts the proposals for this pair; the outcome of an earlier one is none of a later one's.
	proposal uint64
	// applied is the index of the last proposal's entry, once it is known to have been applied; else 0.
	applied uint64
	// asked is the operator's question that is being stepped, waiter the one that waits for the change under way.
	asked  *inquiry
	waiter *inquiry
	// claimed is an instance that the change under way would give to the pair; zero: none.
	claimed place
	drills  bool // the change under way would begin a drill
	// doubt is since when the outcome of the change under way is unknown; zero: it is not.
	doubt pair.Instant
	// dropAt is when the pair is told that its change was dropped: a little late if that happens again and
	// again, or a fault in the rules would fill the log as fast as the disk can write.
	dropAt pair.Instant
	drops  int
	// changeQuotas limit the changes that each host may request, see changeGap.
	changeQuotas [2]*rate.Limiter
}

const (
	// dropDelay doubles with each time that a change was dropped, up to dropLimit.
	dropDelay = 25 * time.Millisecond
	dropLimit = 500 * time.Millisecond
)

// newPairState begins to watch a pair whose hosts may take one report interval to report.
func (t *Term) newPairState(r pair.Record, interval time.Duration) *pairState {
	ps := &pairState{record: &r, watch: pair.NewWatchWithInterval(r, t.number, t.now, interval), appointed: pair.Never}
	for i := range ps.changeQuotas {
		ps.changeQuotas[i] = rate.NewLimiter(rate.Every(changeGap), changeBurst)
	}
	return ps
}

// enter puts a pair under the term's eyes.
func (t *Term) enter(ps *pairState) {
	t.pairs[ps.record.ID] = ps
	t.names[ps.record.Name] = ps
	t.index(ps)
	for _, m := range ps.record.Members {
		t.claims[place{m.Host, m.Instance}] = ps.record.Name
	}
}

// index notes which pairs a host has. An entry without an agent costs little and is bounded by the pairs.
func (t *Term) index(ps *pairState) {
	for _, m := range ps.record.Members {
		h := t.host(m.Host)
		if len(h.pairs) == 0 {
			t.pairedHosts++
		}
		h.pairs = insertByID(h.pairs, ps)
	}
}

// unindex takes a pair, as it was, out of the indexes.
func (t *Term) unindex(ps *pairState, r pair.Record) {
	for _, m := range r.Members {
		if h := t.hosts[m.Host]; h != nil && len(h.pairs) > 0 {
			if h.pairs = without(h.pairs, ps); len(h.pairs) == 0 {
				t.pairedHosts--
			}
		}
		delete(t.claims, place{m.Host, m.Instance})
	}
}

// follow takes in one change of the ledger: record, indexes and watch in one step.
func (t *Term) follow(c *ledger.Change) {
	if c.Body == nil {
		t.campaigns.look = 0 // one may have begun; the list of nodes is none of the arbiter's business
		return
	}
	t.read()
	ps := t.pairs[c.After.ID]
	switch {
	case ps == nil && c.After.Stage == pair.StageRemoved:
		return
	case ps == nil:
		ps = t.newPairState(c.After, 0) // its hosts are nudged
	case c.Before.Revision != ps.record.Revision:
		if c.After.Revision <= ps.record.Revision {
			return // it was in the records already when the term read them
		}
		panic(fmt.Sprintf("arbiter: pair %s goes from revision %v to %v, the term holds %v",
			c.After.Name, c.Before.Revision, c.After.Revision, ps.record.Revision))
	default:
		t.unindex(ps, *ps.record)
		t.unclaim(ps)
	}
	ps.record, ps.drops, ps.dropAt, ps.doubt = new(c.After), 0, 0, 0
	if t.held { // a question may have waited for this
		t.oldest = 0
	}
	t.enter(ps)
	waiter := ps.waiter
	ps.waiter = nil
	t.step(ps, pair.Applied{Before: c.Before, Body: c.Body})
	if create, ok := c.Body.(pair.Create); ok {
		waiter = t.created(create.Name)
	}
	waiter.reply(Reply{Live: t.live(ps), Procedure: procedureOf(c), Created: c.Before.ID == ""}, nil)
	if c.After.Stage == pair.StageRemoved {
		t.letGo(ps)
	}
}

// procedureOf is the procedure that a change has begun.
func procedureOf(c *ledger.Change) string {
	if s, ok := c.Body.(pair.StartProcedure); ok {
		return s.Procedure.ID
	}
	return ""
}

// step is the only place where a watch changes. It returns the answer to a confirmed request.
func (t *Term) step(ps *pairState, ev pair.Event) (answer pair.Answer) {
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
			t.propose(ps, a)
		case pair.Reply:
			t.replyTo(ps, a)
		case pair.Nudge:
			if recordsNote(ev) || t.needsNudge(ps, a.Host) {
				t.nudge(a.Host)
			}
		case pair.RunFence:
			t.fence(ps, a)
		default:
			panic(fmt.Sprintf("arbiter: unknown action %T", action))
		}
	}
	switch ev.(type) {
	case pair.Confirmed, pair.Ask: // these look only at the question, so a deadline that has passed is still due
	default:
		ps.decides = pair.Due(*ps.record, ps.watch, t.now)
		t.appoint(ps)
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

func without(pairs []*pairState, ps *pairState) []*pairState {
	var kept []*pairState
	for _, other := range pairs {
		if other != ps {
			kept = append(kept, other)
		}
	}
	return kept
}
