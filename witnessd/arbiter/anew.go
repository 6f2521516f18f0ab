package arbiter

import (
	"github.com/witnessd/witnessd/witnessd/pair"
)

// readAnew follows the ledger again after the term has missed changes. A pair that has changed meanwhile begins as in a
// new term (rule R4): what was heard and granted before belongs to a record that is over, and so does what was proposed
// for it, because every command names the revision it was decided on.
func (t *Term) readAnew() {
	t.watch = t.Ledger.Watch(t.ctx) // before the look, so that no change falls between
	records := t.Ledger.Pairs()
	t.read()
	t.Logger.Warn("too many changes at once: pairs are read anew", "term", uint64(t.number), "pairs", len(records))
	t.campaigns.look = 0 // one may have begun
	there := make(map[pair.ID]bool, len(records))
	for _, r := range records {
		there[r.ID] = true
	}
	for id, ps := range t.pairs {
		if !there[id] {
			t.letGo(ps)
		}
	}
	for _, r := range records {
		old := t.pairs[r.ID]
		if old != nil && old.record.Revision == r.Revision {
			t.overlook(old)
			continue
		}
		ps := t.newPairState(r, t.reportInterval())
		if old != nil {
			t.letGo(old)
			ps.proposal, ps.changeQuotas = old.proposal+1, old.changeQuotas
		}
		t.enter(ps)
		t.appoint(ps)
		t.nudge(r.Primary)
		t.nudge(r.Mirror)
		t.created(r.Name).reply(Reply{Live: t.live(ps), Created: true}, nil)
	}
}

// overlook ends a pair's wait for a change that is among those which the term has missed: a note, for it leaves the
// revision as it is. A pair that waited on would decide nothing any more.
func (t *Term) overlook(ps *pairState) {
	if ps.applied != 0 && ps.applied <= t.watch.Index() && ps.watch.Pending.Active {
		t.step(ps, pair.Dropped{})
	}
}

// letGo forgets a pair that was removed, or is not as the term holds it any more.
func (t *Term) letGo(ps *pairState) {
	ps.forgotten = true
	delete(t.pairs, ps.record.ID)
	delete(t.names, ps.record.Name)
	t.unindex(ps, *ps.record)
	t.unclaim(ps)
	t.queue.Remove(ps)
	ps.waiter.reply(Reply{}, ErrOutcomeUnknown)
}
