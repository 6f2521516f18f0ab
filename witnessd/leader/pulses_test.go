package leader_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// repeatHeartbeat sends an unchanged heartbeat.
func repeatHeartbeat(a *agent, reports []leader.Report, promise time.Duration) {
	a.sequence++
	a.session.Heartbeat(leader.Heartbeat{Sequence: a.sequence, TermHeard: a.term, Reports: reports,
		Pulses: []pair.Pulse{{Promise: promise, Position: a.sequence}}})
}

// TestRepeatedPlace: a place that could not be recorded during an upgrade is recorded afterwards, although the
// report is unchanged.
func TestRepeatedPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b := newArmedPair(t)
		a.pairReport.Member.Place = "site=north"
		ofA, ofB := []leader.Report{{Pair: a.id, Said: a.pairReport}}, []leader.Report{{Pair: b.id, Said: b.pairReport}}
		runAndSettle(func() { repeatHeartbeat(b, ofB, time.Second); repeatHeartbeat(a, ofA, 0) })
		c.raiseFormatLevel()
		runAndSettle(func() { repeatHeartbeat(a, ofA, 0) })
		if place := c.readPair(o, "sales").Record.Members[0].Place; place != "site=north" {
			t.Errorf("place %q", place)
		}
	})
}

// TestRepeatedReports: unchanged heartbeats keep a pair stable, and their absence is detected in time.
func TestRepeatedReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b := newArmedPair(t)
		promise := time.Second
		ofA, ofB := []leader.Report{{Pair: a.id, Said: a.pairReport}}, []leader.Report{{Pair: b.id, Said: b.pairReport}}
		for range 100 {
			runAndSettle(func() { repeatHeartbeat(a, ofA, 0); repeatHeartbeat(b, ofB, promise) })
			live := c.readPair(o, "sales")
			pairReport, ago, _ := live.Watch.SeenOf(live.Record, "a", live.Now)
			if lease, why := a.lastLease(); lease != 3*time.Second || ago > 200*time.Millisecond || pairReport.Engine.Position != a.sequence {
				t.Fatalf("lease %v %s, reported %v ago at position %d", lease, why, ago, pairReport.Engine.Position)
			}
		}
		live := c.readPair(o, "sales")
		ends := time.Now().Add(live.Watch.LeaseUntil.Sub(live.Now))
		for time.Until(ends) > 200*time.Millisecond {
			runAndSettle(func() { repeatHeartbeat(b, ofB, promise) })
		}
		repeatHeartbeat(b, ofB, 0)
		time.Sleep(time.Until(ends) - time.Millisecond)
		if c.hasEvent(pair.FactPromoted) {
			t.Fatal("promoted before the lease's end")
		}
		if runAndSettle(func() {}); !c.hasEvent(pair.FactPromoted) {
			t.Error("not promoted")
		}
	})
}
