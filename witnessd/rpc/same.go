package rpc

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/proto/pulse"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Most heartbeats, and most answers, say the same as the one before. A peer that reads it is told no more than that.

// saidLast is the last heartbeat of a session that said everything.
type saidLast struct {
	whole   *witnessv1.Heartbeat
	reports []arbiter.Report
}

// take is toHeartbeat, also for a heartbeat that says only what has changed.
func (r *saidLast) take(m *witnessv1.Heartbeat) (arbiter.Heartbeat, *pair.Refusal) {
	if len(m.GetSame()) == 0 {
		hb, bad := toHeartbeat(m)
		if bad == nil {
			r.whole, r.reports = m, hb.Reports
		}
		return hb, bad
	}
	hb := arbiter.Heartbeat{Sequence: m.GetSequence(), TermHeard: pair.Term(m.GetTermHeard())}
	if len(m.GetSame()) != len(r.reports) || len(m.GetPairs()) > 0 {
		return hb, badRequest("", "a heartbeat repeats %d reports, there were %d", len(m.GetSame()), len(r.reports))
	}
	hb.Reports, hb.Pulses = r.reports, make([]pair.Pulse, len(r.reports))
	for i, p := range m.GetSame() {
		hb.Pulses[i] = pair.Pulse{
			Promise: time.Duration(p.GetPromise()), Position: p.GetPosition(), Shown: pulsed{r.whole.GetPairs()[i], p},
		}
		hb.NeedsLease = hb.NeedsLease || p.GetServesFor() >= 0 && r.reports[i].Said.AskLease
	}
	return hb, nil
}

// heartbeat is one as it came, and the last one that said everything, which may be itself.
type heartbeat struct{ came, whole *witnessv1.Heartbeat }

// after is the heartbeat for whoever has got known as the last one that said everything.
func (h heartbeat) after(known *witnessv1.Heartbeat) *witnessv1.Heartbeat {
	m := h.came
	if len(m.GetSame()) == 0 || h.whole == known {
		return m
	}
	all := &witnessv1.Heartbeat{Sequence: m.GetSequence(), TermHeard: m.GetTermHeard()}
	for i, p := range m.GetSame() {
		all.Pairs = append(all.Pairs, pulse.With(h.whole.GetPairs()[i], p))
	}
	return all
}

// pulsed is a report as it is now: as it was, but for its pulse.
type pulsed struct {
	was *witnessv1.PairReport
	now *witnessv1.Pulse
}

func (p pulsed) report() *witnessv1.PairReport { return pulse.With(p.was, p.now) }

// answer is one of this node's term, or of another node's. Then it has no pairs itself: they are those of relayed.
type answer struct {
	arbiter.Answer
	relayed *witnessv1.Answer // the last one of the session that said everything
}

// toldLast is the last answer of a session that said everything. Only the sender has it: an answer that was dropped on
// the way there must not be repeated.
type toldLast struct {
	reads bool // the peer reads short answers
	whole answer
}

// next is fromAnswer for a session's next answer, which is short if nothing is new.
func (t *toldLast) next(host pair.HostID, a answer) *witnessv1.Answer {
	if t.reads && a.relayed == t.whole.relayed && (a.relayed != nil || repeats(t.whole.Answer, a.Answer)) {
		return &witnessv1.Answer{
			Sequence: a.Sequence, Term: uint64(a.Term), Same: true, Slower: uint32(a.Slower), Rest: a.Rest,
		}
	}
	t.whole = a
	if a.relayed == nil {
		return fromAnswer(host, a.Answer)
	}
	m := a.relayed
	if m.GetSequence() != a.Sequence {
		m = proto.CloneOf(m)
		m.Sequence, m.Slower, m.Rest = a.Sequence, uint32(a.Slower), a.Rest
	}
	return m
}

// repeats says whether an answer says what the one before did.
func repeats(before, now arbiter.Answer) bool {
	return before.Term == now.Term && slices.Equal(before.Removed, now.Removed) && len(now.Pairs) > 0 &&
		slices.EqualFunc(before.Pairs, now.Pairs, func(a, b arbiter.PairAnswer) bool {
			if a.Record != b.Record && (a.Record.ID != b.Record.ID || a.Record.Revision != b.Record.Revision) {
				return false
			}
			a.Record, b.Record = nil, nil // the same, for it has the same revision
			return a == b
		})
}
