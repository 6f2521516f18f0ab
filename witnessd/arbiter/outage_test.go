package arbiter_test

import (
	"slices"
	"testing"
	"testing/synctest"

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
