package arbiter

import (
	"errors"

	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// outcome is the result of Log.Propose. The applied change itself arrives through the ledger watch, in log order.
type outcome struct {
	pair     pair.ID
	campaign string // set instead of pair for a campaign's entry
	proposal uint64
	create   string         // name of the pair that is to be created; else empty
	members  [2]pair.Member // of that pair
	index    uint64         // of the entry in the log, if it was applied
	refusal  *pair.Refusal
	err      error
}

// propose appends a decision to the log asynchronously, because the disk may be slow. Each pair has at most one
// proposal in flight, which its watch marks as pending (rule R3).
func (t *Term) propose(ps *pairState, p pair.Propose) {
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
		if t.Ledger.Level() < 1 { // an older node would stop at this field; the text also names the host
			b.Host = ""
		}
		if !t.Ledger.Outages() { // likewise
			b.Toll = nil
		}
		c.Body = b
	case pair.Promote:
		if t.hosts[b.To] != t.reporter { // else the answer to this heartbeat waits for the promotion
			t.nudge(b.To) // its next heartbeat comes while this is recorded
		}
		// An older node would forget the last cost at a drill's promotion without a toll.
		if !t.Ledger.Shares() || t.Ledger.Outages() && ps.record.MeasuredByDrill() {
			b.Toll = nil
			c.Body = b
		}
	}
	ps.waiter = nil
	if p.Token != 0 {
		ps.waiter = ps.asked
	}
	ps.proposal++
	ps.applied = 0
	t.submit(outcome{pair: c.Pair, proposal: ps.proposal}, ledger.EncodeCommand(c))
}

// submit proposes an entry and hands its outcome to the loop.
func (t *Term) submit(out outcome, entry []byte) {
	t.work.Go(func() {
		result, err := t.Log.Propose(t.ctx, entry)
		out.err = err
		if r, ok := result.(ledger.Result); ok {
			out.index, out.refusal = r.Index, r.Refusal
		}
		t.Observer.Proposed(out.word())
		select {
		case t.outcomes <- out:
		case <-t.ctx.Done():
		}
	})
}

func (out outcome) word() string {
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

// settle handles a proposal's outcome. If the outcome is unknown, the change stays pending until the ledger
// delivers it or the term ends. Treating it as dropped could grant a lease for a past epoch (rule R3).
func (t *Term) settle(out outcome) {
	t.read()
	if out.campaign != "" {
		delete(t.campaigns.proposed, out.campaign) // a failed step is decided again
		return
	}
	ps := t.pairs[out.pair]
	switch {
	case ps == nil && out.create != "":
		t.settleCreate(out)
		return
	case ps == nil, ps.proposal != out.proposal:
		return
	}
	log := t.Logger.With("pair", ps.record.Name, "term", uint64(t.number))
	switch {
	case out.err == nil && out.refusal == nil:
		ps.applied = out.index
		t.overlook(ps)
	case out.err == nil:
		log.Warn("change refused", "reason", string(out.refusal.Reason), "error", out.refusal)
		ps.waiter.reply(Reply{}, out.refusal)
		t.drop(ps)
	case errors.Is(out.err, ErrNotProposed):
		log.Warn("cannot propose change", "error", out.err)
		ps.waiter.reply(Reply{}, ErrBusy)
		t.drop(ps)
	case t.ctx.Err() == nil:
		log.Warn("outcome of a change is unknown", "error", out.err)
		ps.waiter.reply(Reply{}, ErrOutcomeUnknown)
		ps.doubt = t.now
		t.appoint(ps)
	}
}

// drop notifies the pair that its change will never be applied, with backoff after repeated drops.
func (t *Term) drop(ps *pairState) {
	ps.waiter = nil
	t.unclaim(ps)
	ps.drops++
	if ps.drops == 1 {
		t.step(ps, pair.Dropped{})
		return
	}
	delay := min(dropDelay<<min(ps.drops, 10), dropLimit)
	ps.dropAt = t.now.Add(delay)
	t.appoint(ps)
}
