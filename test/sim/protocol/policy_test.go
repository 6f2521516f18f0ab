package protocol

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestPolicyChange checks rule R12.
func TestPolicyChange(t *testing.T) {
	runScenarios(t, []scenario{
		{"longer leases, then shorter ones, with a new leader in between", func(t *testing.T, w *world) {
			from := w.now
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetPolicy{Policy: w.profile("patient")}})
			w.run(5 * time.Second)
			w.electLeader(300 * time.Millisecond)
			w.run(20 * time.Second)
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetPolicy{Policy: w.profile("fast")}})
			w.run(5 * time.Second)
			if w.record.LongestLease != 12*time.Second {
				t.Errorf("longest lease is %v too early", w.record.LongestLease)
			}
			w.electLeader(300 * time.Millisecond)
			if !w.runUntil(20*time.Second, func() bool { return w.record.LongestLease == time.Second }) {
				t.Error("longest lease was not lowered")
			}
			w.wantSteady(t, from, 1)
			w.armedAgain(t)
		}},
		{"a mirror that went back to longer leases remembers them through a restart", func(t *testing.T, w *world) {
			b := w.hosts["b"]
			w.oneWay("w", "b")
			b.killAgent()
			b.file.Longest, b.file.Timing.Lease = 12*time.Second, 12*time.Second
			b.boot()
			w.run(2 * time.Second)
			clear(w.cuts)
			w.isolateHosts("a")
			w.run(2 * time.Second)
			b.restart()
			w.run(20 * time.Second)
			w.servedBy(t, "b", w.now-time.Second, time.Second)
		}},
		{"a prediction includes the longer promise that a restarted mirror assumes", func(t *testing.T, w *world) {
			b := w.hosts["b"]
			b.killAgent()
			b.file.Longest = 20 * time.Second
			b.boot()
			w.run(5 * time.Second)
			lost := pair.Lost{Hosts: map[pair.HostID]bool{"a": true}}
			if p := pair.Predict(w.record, w.leader.watch, w.leader.instant(), lost); p.Outage < 14*time.Second {
				t.Errorf("predicted %+v", p)
			}
		}},
		{"a mirror that went back to shorter leases assumes the present ones", func(t *testing.T, w *world) {
			b := w.hosts["b"]
			file := b.file
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetPolicy{Policy: w.profile("patient")}})
			w.run(5 * time.Second)
			w.cut("a", "w")
			w.run(20 * time.Second)
			w.isolateHosts("a")
			b.killAgent()
			b.file = file
			b.boot()
			w.run(20 * time.Second)
			w.servedBy(t, "b", w.now-time.Second, time.Second)
		}},
		{"epoch learned from the partner is no policy learned from the witness", func(t *testing.T, w *world) {
			// b learns epochs only from a, so it keeps granting 12 s leases. The witness must not assume that b has
			// the shorter policy.
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetPolicy{Policy: w.profile("patient")}})
			w.run(5 * time.Second)
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.run(5 * time.Second)
			w.oneWay("w", "b")
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetPolicy{Policy: w.profile("default")}})
			w.run(2 * time.Second)
			// a stops for a failover that cannot happen, and is reinstated in a new epoch.
			w.hosts["b"].db.stalled = w.now + 5*time.Second
			w.mustSubmit(t, pair.ForcedFailoverRequest{By: "op"})
			w.runUntil(5*time.Second, func() bool { return w.hosts["a"].op.Op == lease.OpHandOver })
			w.hosts["b"].crash()
			if !w.runUntil(60*time.Second, func() bool { return w.record.Epoch == 2 && w.record.Procedure == nil }) {
				t.Fatal("a was not reinstated")
			}
			w.run(30 * time.Second)
			if lease := w.hosts["b"].state.File.Timing.Lease; lease != 12*time.Second || w.record.LongestLease < lease {
				t.Errorf("longest lease is %v, b grants leases of %v", w.record.LongestLease, lease)
			}
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeAutomatic}})
			if !w.runUntil(20*time.Second, func() bool { return w.record.Armed() }) {
				t.Fatal("not armed")
			}
			w.run(5 * time.Second)
			// If it were lowered now: b restarts with a promise of 12 s out, and believes that it was one of 3 s.
			w.heal("w", "b")
			w.runUntil(time.Second, func() bool { return w.hosts["b"].file.Timing.Lease == 3*time.Second })
			w.hosts["b"].killAgent()
			w.cut("a", "w")
			w.hosts["b"].boot()
			w.cut("a", "b")
			w.run(20 * time.Second)
			w.heal("a", "w")
			w.heal("a", "b")
			w.armedAgain(t)
		}},
	})
}
