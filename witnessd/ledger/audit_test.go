package ledger

import (
	"slices"
	"testing"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// firstBrokenLink returns the first event whose hash does not follow from its predecessor's, or 0.
func firstBrokenLink(previous protocol.ChainHash, events []Event) uint64 {
	for i, e := range events {
		if i > 0 && e.Sequence != events[i-1].Sequence+1 || protocol.NextChainHash(previous, e.chainLink()) != e.Hash {
			return e.Sequence
		}
		previous = e.Hash
	}
	return 0
}

// TestChain checks that, from level 2 on, removed, inserted, moved and changed events are detected, even after a
// snapshot.
func TestChain(t *testing.T) {
	n := newNode(t)
	n.writeLifeCycle()
	old := n.Events(EventFilter{})
	if i := slices.IndexFunc(old, func(e Event) bool { return e.Hash != protocol.ChainHash{} }); i < 1 || len(old)-i != 4 {
		t.Fatalf("%d events, the first with a hash is number %d", len(old), i)
	}
	chained := old[len(old)-4:]
	if at := firstBrokenLink(protocol.ChainHash{}, chained); at != 0 {
		t.Errorf("event %d does not follow", at)
	}
	kinds := []pair.FactKind{pair.FactChange, pair.FactChange, pair.FactChangeRefused, pair.FactHookFailed}
	for i, e := range chained {
		if e.Fact.Kind != kinds[i] {
			t.Errorf("event %d is %s, want %s", i, e.Fact.Kind, kinds[i])
		}
	}
	if seq, head := n.Head(); seq != chained[3].Sequence || head != chained[3].Hash {
		t.Errorf("head %d %x", seq, head)
	}
	for what, spoil := range map[string]func([]Event) []Event{
		"removed": func(e []Event) []Event { return slices.Delete(e, 1, 2) },
		"changed": func(e []Event) []Event { e[1].Fact.By = "somebody else"; return e },
		"moved":   func(e []Event) []Event { e[0], e[1] = e[1], e[0]; return e },
		"outcome": func(e []Event) []Event { e[2].Asked.Outcome = OutcomeOK; return e },
	} {
		if firstBrokenLink(protocol.ChainHash{}, spoil(slices.Clone(chained))) == 0 {
			t.Errorf("%s: not detected", what)
		}
	}
	l := restoreFrom(t, n.snapshotBytes())
	_, before := n.Head()
	if _, head := l.Head(); head != before {
		t.Errorf("head %x after a snapshot, %x before", head, before)
	}
	e := EncodeAudit(Audit{At: 1, By: "x", Asked: AuditDetails{Call: "Pause", Outcome: OutcomeOK}})
	l.Apply(n.index+1, n.term, e)
	n.applyEntry(e)
	if _, a := l.Head(); a == before {
		t.Error("the head is unchanged after an event")
	} else if _, b := n.Head(); a != b {
		t.Error("a node restored from a snapshot computes a different head")
	}
}

// TestAuditOfAPair: an audit event is kept with its pair, whose record does not change.
func TestAuditOfAPair(t *testing.T) {
	n := newNode(t)
	n.writeLifeCycle()
	before, _ := n.Pair("id-sales")
	n.applyEntry(EncodeAudit(Audit{Pair: "id-sales", By: "x", Asked: AuditDetails{Call: "Pause", Outcome: "STALE_REVISION"}}))
	after, _ := n.Pair("id-sales")
	if after.Revision != before.Revision || after.Changed != before.Changed {
		t.Errorf("the record is changed: %+v", after)
	}
	e := n.Events(EventFilter{Pair: "id-sales", Limit: 1, Newest: true})
	if len(e) != 1 || e[0].Fact.Kind != pair.FactChangeRefused || e[0].Fact.Revision != after.Revision {
		t.Errorf("the newest of the pair is %+v", e)
	}
}

// TestAuditWithItsChange checks that the audit event has the actual outcome of its change.
func TestAuditWithItsChange(t *testing.T) {
	n := newNode(t)
	n.createReadyPair("id-sales", "sales")
	for _, c := range []struct {
		change  []byte
		kind    pair.FactKind
		outcome string
	}{
		{EncodeSetLabels("id-sales", []string{"team=payroll"}), pair.FactChange, OutcomeOK},
		{EncodeSetLabels("id-nobody", nil), pair.FactChangeRefused, string(pair.ReasonUnknownPair)},
		{EncodeRevokeToken("none"), pair.FactChangeRefused, string(ReasonTokenUnknown)},
	} {
		n.applyEntry(Audit{By: "x", Asked: AuditDetails{Call: "C", Outcome: "whatever"}}.With(c.change))
		e := n.Events(EventFilter{Limit: 1, Newest: true})[0]
		if e.Fact.Kind != c.kind || e.Asked.Outcome != c.outcome || e.Fact.By != "x" {
			t.Errorf("got %s with outcome %s, want %s with %s", e.Fact.Kind, e.Asked.Outcome, c.kind, c.outcome)
		}
	}
	if labels := n.Labels("id-sales"); len(labels) != 1 {
		t.Errorf("the change was not made: %v", labels)
	}
}
