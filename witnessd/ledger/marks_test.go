package ledger

import (
	"testing"

	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func marksAt(since, epoch, offset uint64) lineage.Marks {
	point := lineage.Point{Series: 7, Branch: 3, Offset: offset}
	return lineage.Marks{
		Since: since, Acknowledged: lineage.Mark{Epoch: epoch, Revision: 4, Point: point},
		Timeline: lineage.Timeline{Series: 7, Number: 3},
	}
}

// writeMarks logs marks with a command and in a batch, and corrects the cost of a failover.
func (n *node) writeMarks() {
	n.applyEntry(EncodeRaise(levelMarks))
	n.createReadyPair("id-marked", "marked")
	c := n.command("id-marked", pair.Promote{To: "beta", Procedure: "f1", Impact: &pair.Impact{}})
	c.Marks = marksAt(1, 1, 100)
	n.applyEntry(EncodeCommand(c))
	n.mustApply("id-marked", pair.EndProcedure{ID: "f1", Done: true})
	n.mustApply("id-marked", pair.Note{Kind: pair.FactCommitsSaved, Host: "alpha", Impact: &pair.Impact{LossMore: true}})
	n.applyEntry(EncodeMarks([]PairMarks{{"id-unknown", marksAt(1, 1, 1)}, {"id-marked", marksAt(1, 2, 200)}}))
}

func TestMarksOnlyAdvance(t *testing.T) {
	n := newNode(t)
	n.writeMarks()
	before, _ := n.Pair("id-marked")
	n.applyEntry(EncodeMarks([]PairMarks{{"id-marked", marksAt(1, 2, 150)}}))
	after, _ := restoreFrom(t, n.snapshotBytes()).Pair("id-marked")
	if after.Marks != marksAt(1, 2, 200) || after.Revision != before.Revision {
		t.Errorf("after a late batch: marks %+v at revision %v", after.Marks, after.Revision)
	}

	c := n.command("id-marked", pair.Reinstate{})
	c.Marks = marksAt(3, 2, 200)
	n.applyEntry(EncodeCommand(c))
	n.applyEntry(EncodeMarks([]PairMarks{{"id-marked", marksAt(1, 2, 300)}}))
	if r, _ := n.Pair("id-marked"); !r.Marks.Acknowledged.IsZero() {
		t.Errorf("a late batch has revived a mark after an accepted loss: %+v", r.Marks)
	}
}
