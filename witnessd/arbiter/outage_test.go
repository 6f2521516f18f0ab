package arbiter_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestOutageWithAnOlderNode: the event is recorded at any format level, but its cost only once every node
// supports it.
func TestOutageWithAnOlderNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b := newArmedPair(t)
		runs := func(run string) {
			runAndSettle(func() { a.sendHeartbeat(func(r *pair.Report) { r.Engine.Run = run }); b.sendHeartbeat(nil) })
		}
		runs("first")
		for outages, level := range []uint32{4, 5} {
			if _, err := c.log.Propose(t.Context(), ledger.EncodeRaise(level)); err != nil {
				t.Fatal(err)
			}
			runs(string(rune('0' + level)))
			events := slices.DeleteFunc(c.ledger.Events(ledger.EventFilter{}), func(e ledger.Event) bool {
				return e.Fact.Kind != pair.FactOutage
			})
			if cost := c.readPair(o, "sales").Record.Cost; len(events) != outages+1 || (cost != nil) != (level == 5) {
				t.Errorf("at level %d: events %+v, last cost %+v", level, events, cost)
			}
		}
	})
}

// TestDiscardWithAnOlderNode: a node of 0.5.0 could not decode what a switchover has discarded.
func TestDiscardWithAnOlderNode(t *testing.T) {
	for level, isRecorded := range map[uint32]bool{10: false, 11: true} {
		synctest.Test(t, func(t *testing.T) {
			c, o, a, b := newArmedPair(t)
			if _, err := c.log.Propose(t.Context(), ledger.EncodeRaise(level)); err != nil {
				t.Fatal(err)
			}
			a.pairReport.LocalData = &pair.LocalData{HasUnlogged: true}
			reportFor(time.Second, a, b)
			if err := c.askSales(pair.SwitchoverRequest{}); err != nil {
				t.Fatal(err)
			}
			runAndSettle(func() {
				a.sendHeartbeat(func(r *pair.Report) {
					r.Released, r.ReleasedEverything, r.Serving, r.AskLease = 1, true, false, false
				})
				b.sendHeartbeat(func(r *pair.Report) { r.PartnerReleased, r.PartnerReleasedEverything = 1, true })
			})
			reportFor(time.Second, a, b)
			r := c.readPair(o, "sales").Record
			isNamed := slices.ContainsFunc(c.ledger.Events(ledger.EventFilter{}), func(e ledger.Event) bool {
				return strings.Contains(e.Fact.Cause, "unlogged tables were emptied")
			})
			if !isNamed && !isRecorded {
				t.Errorf("at level %d, no event names the tables", level)
			}
			if r.Epoch != 2 || !r.Cost.LossMore || (r.Cost.Discarded != "") != isRecorded {
				t.Errorf("at level %d: epoch %d, cost %+v", level, r.Epoch, r.Cost)
			}
		})
	}
}
