package arbiter_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/virtualtime"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// again sends a heartbeat that says nothing new.
func again(a *agent, reports []arbiter.Report, promise time.Duration) {
	a.sequence++
	a.session.Heartbeat(arbiter.Heartbeat{Sequence: a.sequence, TermHeard: a.term, Reports: reports,
		Pulses: []pair.Pulse{{Promise: promise, Position: a.sequence}}})
}

// TestRepeatedPlace: what could not be recorded during an upgrade is afterwards, although it is no news any more.
func TestRepeatedPlace(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, a, b := formed(t)
		a.said.Member.Place = "site=north"
		ofA, ofB := []arbiter.Report{{Pair: a.id, Said: a.said}}, []arbiter.Report{{Pair: b.id, Said: b.said}}
		settle(func() { again(b, ofB, time.Second); again(a, ofA, 0) })
		c.raise()
		settle(func() { again(a, ofA, 0) })
		if place := c.look(o, "sales").Record.Members[0].Place; place != "site=north" {
			t.Errorf("place %q", place)
		}
	})
}

// TestRepeatedReports: heartbeats that say nothing new keep a pair where it is, and their end is noticed in time.
func TestRepeatedReports(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c, o, a, b := formed(t)
		promise := time.Second
		ofA, ofB := []arbiter.Report{{Pair: a.id, Said: a.said}}, []arbiter.Report{{Pair: b.id, Said: b.said}}
		for range 100 {
			settle(func() { again(a, ofA, 0); again(b, ofB, promise) })
			live := c.look(o, "sales")
			said, ago, _ := live.Watch.SeenOf(live.Record, "a", live.Now)
			if lease, why := a.lease(); lease != 3*time.Second || ago > 200*time.Millisecond || said.Engine.Position != a.sequence {
				t.Fatalf("lease %v %s, heard %v ago at position %d", lease, why, ago, said.Engine.Position)
			}
		}
		live := c.look(o, "sales")
		ends := time.Now().Add(live.Watch.LeaseUntil.Sub(live.Now))
		for time.Until(ends) > 200*time.Millisecond {
			settle(func() { again(b, ofB, promise) })
		}
		again(b, ofB, 0)
		time.Sleep(time.Until(ends) - time.Millisecond)
		if c.happened(pair.FactPromoted) {
			t.Fatal("promoted before the lease's end")
		}
		if settle(func() {}); !c.happened(pair.FactPromoted) {
			t.Error("not promoted")
		}
	})
}
