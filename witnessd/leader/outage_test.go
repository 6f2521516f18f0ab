package leader_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestOutageIsRecordedWithItsCost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b := newArmedPair(t)
		for _, run := range []string{"first", "second"} {
			runAndSettle(func() { a.sendHeartbeat(func(r *pair.Report) { r.Engine.Run = run }); b.sendHeartbeat(nil) })
		}
		if cost := c.readPair(o, "sales").Record.Cost; !c.hasEvent(pair.FactOutage) || cost == nil {
			t.Errorf("events %v, last cost %+v", c.eventKinds(), cost)
		}
	})
}

// TestDiscardWithAnOlderNode: a node of 0.5.0 could not decode what a switchover has discarded.
func TestDiscardWithAnOlderNode(t *testing.T) {
	const tables, slots = "unlogged tables were emptied", "logical slots"
	for _, test := range []struct {
		level         uint32
		data          protocol.LocalData
		named         string
		isLossUnknown bool
	}{
		{10, protocol.LocalData{HasUnlogged: true}, tables, true},
		{11, protocol.LocalData{HasUnlogged: true}, tables, true},
		{10, protocol.LocalData{}, slots, true}, // Otherwise it would say "lost nothing".
		{11, protocol.LocalData{}, slots, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, o, a, b := newArmedPair(t)
			if _, err := c.log.Propose(t.Context(), ledger.EncodeRaise(test.level)); err != nil {
				t.Fatal(err)
			}
			a.pairReport.LocalData = &test.data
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
			isInEvent := slices.ContainsFunc(c.ledger.Events(ledger.EventFilter{}), func(e ledger.Event) bool {
				return strings.Contains(e.Fact.Cause, test.named)
			})
			isInCost := strings.Contains(r.Cost.Discarded, test.named)
			isNamed := isInCost == (test.level == 11) && (isInCost || isInEvent)
			if r.Epoch != 2 || r.Cost.LossMore != test.isLossUnknown || !isNamed {
				t.Errorf("level %d, %+v: epoch %d, cost %+v, named in an event: %t",
					test.level, test.data, r.Epoch, r.Cost, isInEvent)
			}
		})
	}
}
