package leader

import (
	"github.com/witnessd/witnessd/witnessd/pair"
)

// resyncLedger reloads the ledger after the term has missed changes. A pair that changed meanwhile starts over as in
// a new term (rule R4). Its earlier reports and leases belong to an outdated record, and so do its proposals,
// because every command names the revision that it is based on.
func (t *Term) resyncLedger() {
	t.ledgerWatch = t.Ledger.Watch(t.ctx) // before reading, so that no change is missed
	records := t.Ledger.Pairs()
	t.updateNow()
	t.Logger.Warn("too many changes at once; reloading all pairs", "term", uint64(t.number), "pairs", len(records))
	t.campaigns.nextCheck = 0 // a campaign may have started
	t.loadClusters()
	existing := make(map[pair.ID]bool, len(records))
	for _, r := range records {
		existing[r.ID] = true
	}
	for id, ps := range t.pairs {
		if !existing[id] {
			t.forgetPair(ps)
		}
	}
	for _, r := range records {
		old := t.pairs[r.ID]
		if old != nil && old.record.Revision == r.Revision {
			t.dropMissedProposal(old)
			continue
		}
		ps := t.newPairState(r, t.reportInterval())
		if old != nil {
			t.forgetPair(old)
			ps.proposal = old.proposal + 1
			ps.changeQuotas = old.changeQuotas
		}
		t.addPair(ps)
		t.scheduleTimer(ps)
		for _, m := range r.Hosts() {
			t.nudgeHost(m.Host)
		}
		t.takeCreateCall(r.Name).sendReply(Reply{Live: t.snapshotPair(ps), Created: true}, nil)
	}
}

// dropMissedProposal clears a pending proposal whose commit the term has missed. This applies to notes, which leave the
// revision unchanged. Otherwise the pair would wait forever and decide nothing.
func (t *Term) dropMissedProposal(ps *pairState) {
	if ps.applied != 0 && ps.applied <= t.ledgerWatch.Index() && ps.watch.Pending.Active {
		t.stepPair(ps, pair.Dropped{})
	}
}

// forgetPair drops the state of a pair that was removed or must be reloaded.
func (t *Term) forgetPair(ps *pairState) {
	ps.forgotten = true
	delete(t.pairs, ps.record.ID)
	delete(t.names, ps.record.Name)
	t.unindexHosts(ps, *ps.record)
	t.releaseClaims(ps)
	t.queue.Remove(ps)
	ps.waiter.sendReply(Reply{}, ErrOutcomeUnknown)
}
