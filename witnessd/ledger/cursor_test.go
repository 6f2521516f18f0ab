package ledger

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/witnessd/witnessd/witnessd/pair"
)

func cursorText(l *Ledger, webhook string) string {
	sequence, begun := l.Delivered(webhook)
	return fmt.Sprint(sequence, begun)
}

// TestCursors: a cursor moves only forward, never beyond the history, and is included in snapshots.
func TestCursors(t *testing.T) {
	n := newNode(t)
	n.createReadyPair("id-sales", "sales")
	n.mustApply("id-sales", pair.Arm{Host: "alpha"})
	n.mustApply("id-sales", pair.Expose{Host: "alpha"})
	for _, tt := range []struct {
		say  Cursor
		want string
	}{
		{Cursor{"pager", 0}, "0 true"},
		{Cursor{"pager", 3}, "3 true"},
		{Cursor{"pager", 2}, "3 true"},
		{Cursor{"pager", 99}, "3 true"},
		{Cursor{"chat", 4}, "4 true"},
		{Cursor{"chat", 4}, "4 true"},
		{Cursor{"late", 99}, "0 false"},
		{Cursor{"", 1}, "0 false"},
	} {
		before := n.snapshotBytes()
		n.applyEntry(EncodeDelivered(tt.say))
		if got := cursorText(n.Ledger, tt.say.Webhook); got != tt.want {
			t.Errorf("%v: at %s, want %s", tt.say, got, tt.want)
		}
		restoreFrom(t, before) // an older snapshot is unchanged
	}
	if got := cursorText(restoreFrom(t, n.snapshotBytes()), "pager"); got != "3 true" {
		t.Errorf("the snapshot has %s", got)
	}
	if n.LastSequence() != 4 {
		t.Errorf("last sequence %d, want 4", n.LastSequence())
	}
}

// TestSnapshotBesideCursors: a snapshot that is being written does not see later changes.
func TestSnapshotBesideCursors(t *testing.T) {
	n := newNode(t)
	n.createReadyPair("id-sales", "sales")
	n.applyEntry(EncodeDelivered(Cursor{"pager", 1}))
	before := n.snapshotBytes()
	l := restoreFrom(t, before)
	write, err := l.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	l.Apply(n.index+1, n.term, EncodeDelivered(Cursor{"pager", 2}))
	var b bytes.Buffer
	if err := write(&b); err != nil || !bytes.Equal(b.Bytes(), before) {
		t.Errorf("%v: the snapshot has moved with the state", err)
	}
}

// TestCursorsAreBounded: the cursor that is farthest behind is evicted.
func TestCursorsAreBounded(t *testing.T) {
	n := newNode(t)
	n.createReadyPair("id-sales", "sales")
	for i := range maxCursors {
		n.applyEntry(EncodeDelivered(Cursor{fmt.Sprintf("w%03d", i), uint64(min(i, 1))}))
	}
	n.applyEntry(EncodeDelivered(Cursor{"new", 2}))
	if len(n.state.cursors) != maxCursors || cursorText(n.Ledger, "w000") != "0 false" || cursorText(n.Ledger, "new") != "2 true" {
		t.Errorf("%d cursors, w000 at %s, new at %s", len(n.state.cursors), cursorText(n.Ledger, "w000"), cursorText(n.Ledger, "new"))
	}
	restoreFrom(t, n.snapshotBytes())
}

// TestLevel: the format level never decreases and is included in snapshots. An unknown level stops the node.
func TestLevel(t *testing.T) {
	n := newNode(t)
	if n.Level() != 0 {
		t.Errorf("a new log is of level %d", n.Level())
	}
	n.applyEntry(EncodeRaise(1))
	n.applyEntry(EncodeRaise(0))
	if got := restoreFrom(t, n.snapshotBytes()).Level(); n.Level() != 1 || got != 1 {
		t.Errorf("level %d, in the snapshot %d, want 1", n.Level(), got)
	}
	wantPanic(t, func() { n.applyEntry(EncodeRaise(Level + 1)) }, fmt.Sprintf("level %d", Level+1), upgradeHint)
	n.state.level = Level + 1
	if err := New().Restore(bytes.NewReader(n.snapshotBytes())); err == nil {
		t.Error("a snapshot of a level that is not known was read")
	}
}
