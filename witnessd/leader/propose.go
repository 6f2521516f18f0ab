package leader

import (
	"errors"

	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// proposalOutcome is the result of Log.Propose. The applied change itself arrives through the ledger watch, in log
// order.
type proposalOutcome struct {
	pair     pair.ID
	campaign string        // set instead of pair for a campaign's entry
	cluster  *clusterState // likewise for a cluster's
	proposal uint64
	create   string         // name of the pair that is to be created; else empty
	members  [2]pair.Member // of that pair
	index    uint64         // of the entry in the log, if it was applied
	refusal  *pair.Refusal
	err      error
}

// proposeCommand appends a decision to the log asynchronously, because the disk may be slow. Each pair has at most one
// proposal in flight, which its watch marks as pending (rule R3).
func (t *Term) proposeCommand(ps *pairState, p pair.Propose) {
	c := p.Command
	c.At = t.Wall()
	switch b := c.Body.(type) {
	case pair.StartProcedure:
		b.Procedure.Started = c.At
		c.Body = b
	case pair.StartDrill:
		b.Drill.Started = c.At
		c.Body = b
	case pair.Note:
		if b.Impact != nil && !t.Ledger.SupportsDiscard() {
			impact := *b.Impact
			if impact.Outage <= ps.record.Policy.RTO { // Only the event of a missed RTO states an outage's loss.
				impact.Discarded = ""
			}
			b.Impact = omitDiscarded(impact)
		}
		c.Body = b
	case pair.Promote:
		if t.hosts[b.To] != t.reporter { // else the answer to this heartbeat waits for the promotion
			t.nudgeHost(b.To) // its next heartbeat comes while this is recorded
		}
		if !t.Ledger.SupportsDiscard() || ps.record.MeasuredByDrill() {
			b = nameDiscardedInCause(b)
		}
		if ps.record.MeasuredByDrill() { // the drill records what it measures, and the last real cost stays
			b.Impact = nil
		}
		if b.Impact != nil && !t.Ledger.SupportsDiscard() {
			b.Impact = omitDiscarded(*b.Impact)
		}
		c.Body = b
	}
	ps.waiter = nil
	if p.Token != 0 {
		ps.waiter = ps.currentCall
	}
	ps.proposal++
	ps.applied = 0
	t.submitEntry(proposalOutcome{pair: c.Pair, proposal: ps.proposal}, ledger.EncodeCommand(c))
}

// submitEntry proposes an entry and hands its outcome to the loop.
func (t *Term) submitEntry(out proposalOutcome, entry []byte) {
	t.work.Go(func() {
		result, err := t.Log.Propose(t.ctx, entry)
		out.err = err
		if r, ok := result.(ledger.Result); ok {
			out.index = r.Index
			out.refusal = r.Refusal
		}
		t.Observer.Proposed(out.metricLabel())
		select {
		case t.outcomes <- out:
		case <-t.ctx.Done():
		}
	})
}

func (out proposalOutcome) metricLabel() string {
	switch {
	case out.err == nil && out.refusal == nil:
		return "applied"
	case out.err == nil:
		return "refused"
	case errors.Is(out.err, ErrNotProposed):
		return "dropped"
	default:
		return "unknown"
	}
}

// handleOutcome handles a proposal's outcome. If the outcome is unknown, the change stays pending until the ledger
// delivers it or the term ends. Treating it as dropped could grant a lease for a past epoch (rule R3).
func (t *Term) handleOutcome(out proposalOutcome) {
	t.updateNow()
	if out.campaign != "" {
		delete(t.campaigns.proposed, out.campaign) // a failed step is decided again
		return
	}
	if out.cluster != nil {
		t.handleClusterOutcome(out.cluster, out)
		return
	}
	ps := t.pairs[out.pair]
	switch {
	case ps == nil && out.create != "":
		t.handleCreateOutcome(out)
		return
	case ps == nil, ps.proposal != out.proposal:
		return
	}
	log := t.Logger.With("pair", ps.record.Name, "term", uint64(t.number))
	switch {
	case out.err == nil && out.refusal == nil:
		ps.applied = out.index
		t.dropMissedProposal(ps)
	case out.err == nil:
		log.Warn("change refused", "reason", string(out.refusal.Reason), "error", out.refusal)
		ps.waiter.sendReply(Reply{}, out.refusal)
		t.dropProposal(ps)
	case errors.Is(out.err, ErrNotProposed):
		log.Warn("cannot propose change", "error", out.err)
		ps.waiter.sendReply(Reply{}, ErrBusy)
		t.dropProposal(ps)
	case t.ctx.Err() == nil:
		log.Warn("outcome of a change is unknown", "error", out.err)
		ps.waiter.sendReply(Reply{}, ErrOutcomeUnknown)
		ps.unknownSince = t.now
		t.scheduleTimer(ps)
	}
}

// dropProposal notifies the pair that its change will never be applied, with backoff after repeated drops.
func (t *Term) dropProposal(ps *pairState) {
	ps.waiter = nil
	t.releaseClaims(ps)
	ps.drops++
	if ps.drops == 1 {
		t.stepPair(ps, pair.Dropped{})
		return
	}
	ps.dropAt = t.now.Add(dropBackoff(ps.drops))
	t.scheduleTimer(ps)
}

// nameDiscardedInCause puts what a switchover discards into its event, for an Impact that is not recorded whole.
func nameDiscardedInCause(b pair.Promote) pair.Promote {
	if b.Impact != nil && b.Impact.Discarded != "" {
		b.Cause += "; " + b.Impact.Discarded
	}
	return b
}

// omitDiscarded returns an Impact that a node of 0.5.0 can decode. Such a node cannot name what was discarded, so the
// loss becomes unknown.
func omitDiscarded(impact pair.Impact) *pair.Impact {
	impact.LossMore = impact.LossMore || impact.Discarded != ""
	impact.Discarded = ""
	impact.OnlyUnlogged = false
	return &impact
}
