package leader_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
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

// missChanges applies changes that the term misses, as under overload.
func (c *testLeader) missChanges(changes ...pair.Command) {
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

// TestMissedChanges: a term continues after missed changes. It keeps the state of unchanged pairs, and treats the
// others as a new leader would (rule R4).
func TestMissedChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, _ := newArmedPair(t)
		other, err := o.Create(t.Context(), pairSpec("other", "x", "y"))
		if err != nil {
			t.Fatal(err)
		}
		before := c.readPair(o, "sales")
		c.missChanges(
			pair.Command{Pair: other.Live.Record.ID, Revision: other.Live.Record.Revision, Term: 1, Body: pair.Remove{Cause: "test"}},
			pair.Command{Pair: "new", Term: 1, Body: pairSpec("new", "x", "y")},
		)
		if after := c.readPair(o, "sales"); after.Watch.LeaseUntil != before.Watch.LeaseUntil || !after.Watch.Seen[0].Heard {
			t.Errorf("a pair that has not changed: got %+v, want %+v", after.Watch, before.Watch)
		}
		if all, err := o.ReadPairs(t.Context(), ""); err != nil || len(all) != 2 || all[0].Record.Name != "new" {
			t.Errorf("got %+v, %v; want the pairs new and sales", all, err)
		}
		c.missChanges(pair.Command{Pair: before.Record.ID, Revision: before.Record.Revision, Term: 1,
			Body: pair.SetMode{Mode: pair.ModeManual}})
		after := c.readPair(o, "sales")
		if left := after.Watch.LeaseUntil.Sub(after.Now); after.Record.Mode != pair.ModeManual || left < 2900*time.Millisecond ||
			after.Watch.Seen[0].Heard {
			t.Errorf("a pair that has changed: got %+v of %+v", after.Watch, after.Record)
		}
		a.sendHeartbeat(nil)
		time.Sleep(100 * time.Millisecond)
		if lease, why := a.lastLease(); lease == 0 {
			t.Errorf("no lease after that: %s", why)
		}
	})
}

// TestMissedNote: decisions for a pair continue even if its own note was among the missed changes.
func TestMissedNote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, a, b := newArmedPair(t)
		c.log.set(func() { c.log.unseen = true })
		runAndSettle(func() { b.sendHooks(b.id, pair.Hook{Sequence: 1, Event: "mirror", Command: "notify", OK: true}) })
		if !c.hasEvent(pair.FactHookDone) {
			t.Fatal("no note")
		}
		c.log.set(func() { c.log.unseen = false })
		runAndSettle(func() {
			a.sendHeartbeat(func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestExpose, r.Revision })
		})
		if !c.hasEvent(pair.FactExposed) {
			t.Error("the primary is not allowed to commit alone")
		}
	})
}
