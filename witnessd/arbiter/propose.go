package arbiter

import (
	"errors"

	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// outcome is what became of a proposal, as far as Propose could tell. That a change was applied is learned
// from the ledger, in its turn among the others.
type outcome struct {
	pair     pair.ID
	campaign string // which the entry is about, if it is about no pair
	proposal uint64
	create   string         // name of the pair that is to be created; else empty
	members  [2]pair.Member // of that pair
	index    uint64         // of the entry in the log, if it was applied
	refusal  *pair.Refusal
	err      error
}

// propose puts a decision into the log, on a goroutine of its own: a disk may take its time. There is one
// at a time for each pair, because the watch marks it as pending (rule R3).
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
		if t.Ledger.Level() < 1 { // a node that does not read the field would stop; the host is in the sentence too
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

// settle acts on an outcome. If it is unknown, the change stays pending: either the ledger shows it after
// all, or the term ends and the watch with it. To take it for dropped could grant a lease for an epoch that
// is over (rule R3).
func (t *Term) settle(out outcome) {
	t.read()
	if out.campaign != "" {
		delete(t.campaigns.proposed, out.campaign) // what did not come to pass is decided anew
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
		log.Warn("change not proposed", "error", out.err)
		ps.waiter.reply(Reply{}, ErrBusy)
		t.drop(ps)
	case t.ctx.Err() == nil:
		log.Warn("outcome of a change unknown", "error", out.err)
		ps.waiter.reply(Reply{}, ErrOutcomeUnknown)
		ps.doubt = t.now
		t.appoint(ps)
	}
}

// drop tells the pair that its change will never be applied; later, if it was told so a moment ago.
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
