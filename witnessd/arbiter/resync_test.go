package arbiter_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/test/virtualtime"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func copyLedger(from, to *ledger.Ledger) error {
	var file bytes.Buffer
	write, err := from.Snapshot()
	if err != nil {
		return err
	}
	if err := write(&file); err != nil {
		return err
	}
	return to.Restore(&file)
}

// miss has the term miss changes, as when too many come at once.
func (c *leader) miss(changes ...pair.Command) {
	c.t.Helper()
	copied := func(from, to *ledger.Ledger) {
		if err := copyLedger(from, to); err != nil {
			c.t.Fatal(err)
		}
	}
	beside := ledger.New()
	copied(c.ledger, beside)
	c.log.set(func() {
		for _, change := range changes {
			c.log.index++
			if r := beside.Apply(c.log.index, c.log.term, ledger.EncodeCommand(change)).(ledger.Result); r.Refusal != nil {
				c.t.Fatal(r.Refusal)
			}
		}
		copied(beside, c.ledger)
	})
	synctest.Wait()
}

// TestMissedChanges: a term that has missed changes goes on. It keeps what it knows of pairs that have not changed, and
// of the others it knows no more than a new leader would (rule R4).
func TestMissedChanges(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, a, _ := formed(t)
		other, err := o.Create(t.Context(), spec("other", "x", "y"))
		if err != nil {
			t.Fatal(err)
		}
		before := c.look(o, "sales")
		c.miss(
			pair.Command{Pair: other.Live.Record.ID, Revision: other.Live.Record.Revision, Term: 1, Body: pair.Remove{Cause: "test"}},
			pair.Command{Pair: "new", Term: 1, Body: spec("new", "x", "y")},
		)
		if after := c.look(o, "sales"); after.Watch.LeaseUntil != before.Watch.LeaseUntil || !after.Watch.Seen[0].Heard {
			t.Errorf("a pair that has not changed: got %+v, want %+v", after.Watch, before.Watch)
		}
		if all, err := o.Look(t.Context(), ""); err != nil || len(all) != 2 || all[0].Record.Name != "new" {
			t.Errorf("got %+v, %v; want the pairs new and sales", all, err)
		}
		c.miss(pair.Command{Pair: before.Record.ID, Revision: before.Record.Revision, Term: 1,
			Body: pair.SetMode{Mode: pair.ModeManual}})
		after := c.look(o, "sales")
		if left := after.Watch.LeaseUntil.Sub(after.Now); after.Record.Mode != pair.ModeManual || left < 2900*time.Millisecond ||
			after.Watch.Seen[0].Heard {
			t.Errorf("a pair that has changed: got %+v of %+v", after.Watch, after.Record)
		}
		a.beat(nil)
		time.Sleep(100 * time.Millisecond)
		if lease, why := a.lease(); lease == 0 {
			t.Errorf("no lease after that: %s", why)
		}
	})
}

// TestMissedNote: a pair whose own note was among the missed changes goes on deciding.
func TestMissedNote(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, _, a, b := formed(t)
		c.log.set(func() { c.log.unseen = true })
		settle(func() { b.tell(b.id, pair.Hook{Sequence: 1, Event: "mirror", Command: "notify", OK: true}) })
		if !c.happened(pair.FactHookDone) {
			t.Fatal("no note")
		}
		c.log.set(func() { c.log.unseen = false })
		settle(func() {
			a.beat(func(r *pair.Report) { r.Request, r.RequestRevision = pair.RequestExpose, r.Revision })
		})
		if !c.happened(pair.FactExposed) {
			t.Error("the primary is not allowed to commit alone")
		}
	})
}
