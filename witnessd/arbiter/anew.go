package arbiter

import (
	"github.com/witnessd/witnessd/witnessd/pair"
)

// readAnew reloads the ledger after the term has missed changes. A pair that changed meanwhile starts over as in
// a new term (rule R4). Its earlier reports and leases belong to an outdated record, and so do its proposals,
// because every command names the revision that it is based on.
func (t *Term) readAnew() {
	t.watch = t.Ledger.Watch(t.ctx) // before reading, so that no change is missed
	records := t.Ledger.Pairs()
	t.read()
	t.Logger.Warn("too many changes at once; reloading all pairs", "term", uint64(t.number), "pairs", len(records))
	t.campaigns.look = 0 // a campaign may have started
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

// overlook clears a pending proposal whose commit the term has missed. This applies to notes, which leave the
// revision unchanged. Otherwise the pair would wait forever and decide nothing.
func (t *Term) overlook(ps *pairState) {
	if ps.applied != 0 && ps.applied <= t.watch.Index() && ps.watch.Pending.Active {
		t.step(ps, pair.Dropped{})
	}
}

// letGo drops the state of a pair that was removed or must be reloaded.
func (t *Term) letGo(ps *pairState) {
	ps.forgotten = true
	delete(t.pairs, ps.record.ID)
	delete(t.names, ps.record.Name)
	t.unindex(ps, *ps.record)
	t.unclaim(ps)
	t.queue.Remove(ps)
	ps.waiter.reply(Reply{}, ErrOutcomeUnknown)
}
