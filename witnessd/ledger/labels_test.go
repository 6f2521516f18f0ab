package ledger

import (
	"slices"
	"testing"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestLabels: they are replaced as a whole, stay with a tombstone, are in snapshots, and change no record.
func TestLabels(t *testing.T) {
	n := newNode(t)
	n.writeLifeCycle()
	want := []string{"env=prod", "team=payroll"}
	if got := n.Labels("id-sales"); !slices.Equal(got, want) {
		t.Errorf("labels %v, want %v", got, want)
	}
	if got := n.Labels("id-stock"); len(got) > 0 {
		t.Errorf("labels %v of a pair that has none any more", got)
	}
	before, _ := n.Pair("id-sales")
	r := n.applyEntry(EncodeSetLabels("id-sales", []string{"b=2", "a=1", "b=2"}))
	if after, _ := n.Pair("id-sales"); r.Refusal != nil || after.Revision != before.Revision {
		t.Errorf("%v, revision %v, before %v", r.Refusal, after.Revision, before.Revision)
	}
	for what, l := range map[string]*Ledger{"the log": n.Ledger, "a snapshot": restoreFrom(t, n.snapshotBytes())} {
		if got := l.Labels("id-sales"); !slices.Equal(got, []string{"a=1", "b=2"}) {
			t.Errorf("%s: labels %v", what, got)
		}
	}
	if r := n.applyEntry(EncodeSetLabels("id-nobody", want)); r.Refusal == nil || r.Refusal.Reason != pair.ReasonUnknownPair {
		t.Errorf("labels of an unknown pair: %v", r.Refusal)
	}
}
