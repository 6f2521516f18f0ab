package protocol

import (
	"fmt"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// useLongInterval gives an armed pair the longest report interval, and runs it until the primary's witness lease has
// long expired and neither host is about to report.
func (w *world) useLongInterval(t *testing.T) {
	t.Helper()
	w.reportInterval = timing.MaxReportInterval
	w.run(8 * time.Second)
	if l := w.leader; l.instant() < l.watch.LeaseUntil || !w.isReady() {
		t.Fatalf("lease ends in %v; ready: %t", l.watch.LeaseUntil.Sub(l.instant()), w.isReady())
	}
}

func (w *world) isReady() bool {
	return pair.FailoverBlocker(w.record, w.leader.watch, w.leader.instant()) == nil
}

// TestLongIntervalCostsNoTime plays each fault at the shortest and at the longest report interval.
func TestLongIntervalCostsNoTime(t *testing.T) {
	for name, fault := range map[string]func(*testing.T, *world){
		"crash":        func(_ *testing.T, w *world) { w.hosts["a"].crash() },
		"hang":         func(_ *testing.T, w *world) { w.hosts["a"].db.hung = true },
		"primary lost": func(_ *testing.T, w *world) { w.hosts["a"].powerOff() },
		"mirror lost":  func(_ *testing.T, w *world) { w.hosts["b"].powerOff() },
		"hosts cut":    func(_ *testing.T, w *world) { w.cut("a", "b") },
		"switchover":   func(t *testing.T, w *world) { t.Helper(); w.mustSubmit(t, pair.SwitchoverRequest{}) },
		"mirror and leader lost": func(_ *testing.T, w *world) {
			w.hosts["b"].powerOff()
			w.electLeader(1400 * time.Millisecond)
		},
	} {
		t.Run(name, func(t *testing.T) {
			small, large := armedWorld(t), armedWorld(t)
			small.run(8 * time.Second)
			large.useLongInterval(t)
			from := small.now
			for _, w := range []*world{small, large} {
				fault(t, w)
				w.run(30 * time.Second)
			}
			// A crash needs three answers. At the short interval, each may ride on a heartbeat that is already under way.
			if got, want := large.longestGap(from), small.longestGap(from); got > want+3*confirm {
				t.Errorf("no writes for %v; at the short interval, for %v", got, want)
			}
			if got, want := large.summary(), small.summary(); got != want {
				t.Fatalf("%s, want %s", got, want)
			}
			if want := small.record.Cost; want != nil {
				if got := large.record.Cost; (got.Outage - want.Outage).Abs() > 500*time.Millisecond {
					t.Errorf("recorded an outage of %v; at the short interval, of %v", got.Outage, want.Outage)
				}
			}
		})
	}
}

func TestLongInterval(t *testing.T) {
	runScenarios(t, []scenario{
		{"a quiet pair stays ready and reports once in an interval", func(t *testing.T, w *world) {
			w.useLongInterval(t)
			from, before := w.now, w.hosts["a"].sequence+w.hosts["b"].sequence
			if w.runUntil(10*w.reportInterval, func() bool { return !w.isReady() }) {
				t.Error("not ready")
			}
			if reports := w.hosts["a"].sequence + w.hosts["b"].sequence - before; reports < 20 || reports > 24 {
				t.Errorf("%d reports of two hosts in ten intervals", reports)
			}
			w.wantSteady(t, from, 1)
		}},
		{"a crash without a witness releases nothing", func(t *testing.T, w *world) {
			w.useLongInterval(t)
			w.loseWitness()
			w.hosts["a"].crash()
			from := w.now + 100*time.Millisecond
			w.run(10 * time.Second)
			w.servedBy(t, "a", from, w.record.Policy.Lease+time.Second)
		}},
		{"no switchover to a mirror that was cut off after its last report", func(t *testing.T, w *world) {
			w.useLongInterval(t)
			from := w.now
			w.cut("b", "w")
			w.mustRefuse(t, pair.SwitchoverRequest{}, pair.ReasonMirrorSilent)
			w.wantSteady(t, from, 1)
		}},
		{"break glass is not overruled by the last report of a primary that is off", func(t *testing.T, w *world) {
			w.useLongInterval(t)
			w.cut("b", "w")
			w.run(time.Minute)
			w.hosts["a"].sendHeartbeat()
			w.hosts["a"].powerOff()
			w.run(4 * time.Second)
			w.hosts["b"].step(lease.Override{})
			w.run(4 * time.Second)
			if !w.hosts["b"].file.Override {
				t.Fatal("break glass did not take effect")
			}
			w.heal("b", "w")
			w.run(20 * time.Second)
			w.servedBy(t, "b", w.now-time.Second, time.Second)
		}},
		{"a new leader predicts nothing before the hosts have reported", func(t *testing.T, w *world) {
			w.useLongInterval(t)
			w.electLeader(0)
			lost := pair.Lost{Hosts: map[pair.HostID]bool{"a": true}}
			w.run(time.Second)
			for _, want := range []pair.Fate{pair.FateUnknown, pair.FateMoves} {
				if got := pair.Predict(w.record, w.leader.watch, w.leader.instant(), lost); got.Fate != want {
					t.Errorf("predicted %+v, want fate %d", got, want)
				}
				w.run(w.reportInterval)
			}
		}},
		{"a lost nudge is repeated", func(t *testing.T, w *world) {
			w.useLongInterval(t)
			w.cut("a", "w")
			w.step(w.leader, pair.AdminCall{Request: pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}}})
			w.run(100 * time.Millisecond)
			w.heal("a", "w")
			w.run(1200 * time.Millisecond)
			if got := w.hosts["a"].file.Revision; got != w.record.Revision {
				t.Errorf("the primary has revision %v of %v", got, w.record.Revision)
			}
		}},
		{"a host that its partner misses is unreachable after a lease", func(t *testing.T, w *world) {
			w.useLongInterval(t)
			w.hosts["b"].powerOff()
			w.run(w.record.Policy.Lease + 100*time.Millisecond)
			if w.leader.watch.Fresh(w.record, "b", w.leader.instant()) {
				t.Error("its report still holds")
			}
		}},
	})
}

// TestReadyDelay checks the delay of guarantee G7 in docs/reference/sizing.md.
func TestReadyDelay(t *testing.T) {
	for hosts, limit := range map[int]time.Duration{2000: 5 * time.Second, 10_000: 17 * time.Second} {
		t.Run(fmt.Sprint(hosts), func(t *testing.T) {
			w := armedWorld(t)
			w.reportInterval = timing.ReportInterval(hosts)
			w.run(time.Minute)
			w.hosts["b"].sendHeartbeat()
			w.cut("b", "w")
			if w.run(limit - 50*time.Millisecond); !w.isReady() {
				t.Error("the delay is shorter than documented")
			}
			if w.run(100 * time.Millisecond); w.isReady() {
				t.Error("still ready")
			}
		})
	}
}
