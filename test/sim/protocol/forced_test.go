package protocol

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// loseMirror loses the mirror and waits until the primary's right is sole.
func (w *world) loseMirror(t *testing.T) {
	t.Helper()
	w.hosts["b"].powerOff()
	w.run(10 * time.Second)
	if w.record.Right != pair.RightSole {
		t.Fatalf("right %v", w.record.Right)
	}
}

// TestForcedFailover checks rule R14.
func TestForcedFailover(t *testing.T) {
	off := pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a", By: "op"}
	runScenarios(t, []scenario{
		{"mirror is lost, and the primary steps down late: it serves again one lease later", func(t *testing.T, w *world) {
			w.hosts["a"].slow = 15
			w.mustSubmit(t, pair.ForcedFailoverRequest{By: "op"})
			w.hosts["b"].powerOff()
			if !w.runUntil(10*time.Second, func() bool { return w.hosts["a"].file.Released > 0 }) {
				t.Fatal("a has not stepped down")
			}
			from := w.now
			w.hosts["a"].slow = 1
			w.run(15 * time.Second)
			w.servedBy(t, "a", from, 4500*time.Millisecond)
		}},
		{"primary answers: it hands over, nothing is lost", func(t *testing.T, w *world) {
			from := w.now
			w.mustSubmit(t, pair.ForcedFailoverRequest{By: "op"})
			w.run(5 * time.Second)
			w.servedBy(t, "b", from, 1500*time.Millisecond)
			w.armedAgain(t)
		}},
		{"sole primary that answers, loss accepted: promoted as soon as it has released", func(t *testing.T, w *world) {
			w.cut("a", "b")
			w.run(10 * time.Second)
			from := w.now
			w.mustSubmit(t, pair.ForcedFailoverRequest{AcceptLoss: true, Target: "b", By: "op"})
			w.run(10 * time.Second)
			w.servedBy(t, "b", from, 2*time.Second)
			if l := w.record.Last; l == nil || !l.Done || w.record.Primary != "b" {
				t.Errorf("forced failover did not succeed: %+v", l)
			}
			w.heal("a", "b")
			w.armedAgain(t)
		}},
		{"sole primary that answers, loss not accepted: undone at once", func(t *testing.T, w *world) {
			w.cut("a", "b")
			w.run(10 * time.Second)
			from := w.now
			w.mustSubmit(t, pair.ForcedFailoverRequest{By: "op"})
			w.run(10 * time.Second)
			w.servedBy(t, "a", from+500*time.Millisecond, 2*time.Second)
			if l := w.record.Last; l == nil || l.Done || w.record.Primary != "a" {
				t.Errorf("ended as %+v", l)
			}
			w.heal("a", "b")
			w.armedAgain(t)
		}},
		{"sole primary that takes long to hand over is waited for: nothing is lost", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.run(3 * time.Second)
			w.hosts["a"].slow = 50 // 10 s
			from := w.now
			w.mustSubmit(t, pair.ForcedFailoverRequest{AcceptLoss: true, By: "op"})
			w.run(20 * time.Second)
			w.servedBy(t, "b", from, 12*time.Second)
			if len(w.forgiven) > 0 || w.record.Primary != "b" {
				t.Errorf("primary %s, %d writes lost", w.record.Primary, len(w.forgiven))
			}
			w.hosts["a"].slow = 1
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeAutomatic}})
			w.armedAgain(t)
		}},
		{"leased primary whose agent asks for leases and does not release", func(t *testing.T, w *world) {
			w.hosts["a"].hang[lease.OpHandOver], w.hosts["a"].hang[lease.OpStop] = true, true
			from := w.now
			w.mustSubmit(t, pair.ForcedFailoverRequest{By: "op"})
			w.run(20 * time.Second)
			w.servedBy(t, "b", from, 12*time.Second)
			w.hosts["a"].hang = map[lease.Op]bool{}
			w.armedAgain(t)
		}},
		{"new primary is reporting but receives nothing: the old one takes over again within a lease or two",
			func(t *testing.T, w *world) {
				w.oneWay("w", "b")
				w.hosts["a"].crash() // b learns of the release from a and reports no promise
				for w.record.Epoch < 2 {
					w.run(time.Millisecond)
				}
				w.cut("a", "b")
				from := w.now
				w.run(20 * time.Second)
				if w.hosts["b"].file.Epoch != 1 {
					t.Fatal("b has been notified")
				}
				w.servedBy(t, "a", from, 8*time.Second)
				w.cuts = map[string]bool{}
				w.armedAgain(t)
			}},
		{"silent sole primary that is not stated off: refused", func(t *testing.T, w *world) {
			w.loseMirror(t)
			w.hosts["a"].freeze()
			w.hosts["b"].boot()
			w.run(12 * time.Second) // PRIMARY_DOWN is recorded by then, so no change is pending
			w.mustRefuse(t, pair.ForcedFailoverRequest{AcceptLoss: true, By: "op"}, pair.ReasonHostOffUnconfirmed)
			w.mustRefuse(t, pair.ForcedFailoverRequest{By: "op"}, pair.ReasonLossNotAccepted)
			w.mustRefuse(t, pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "b", By: "op"}, pair.ReasonBadSpec)
		}},
		{"fencing command cuts the silent sole primary off", func(t *testing.T, w *world) {
			w.loseMirror(t)
			w.hosts["a"].freeze()
			w.hosts["b"].boot()
			w.run(10 * time.Second)
			w.fences = func(h *host) bool { h.powerOff(); return true }
			from := w.now
			w.mustSubmit(t, pair.ForcedFailoverRequest{AcceptLoss: true, CanFence: true, By: "op"})
			w.run(20 * time.Second)
			w.servedBy(t, "b", from, 15*time.Second)
			w.hosts["a"].boot()
			w.armedAgain(t)
		}},
		{"fencing command fails: nothing moves", func(t *testing.T, w *world) {
			w.loseMirror(t)
			w.hosts["a"].freeze()
			w.hosts["b"].boot()
			w.run(10 * time.Second)
			w.fences = func(*host) bool { return false }
			w.mustSubmit(t, pair.ForcedFailoverRequest{AcceptLoss: true, CanFence: true, By: "op"})
			w.run(20 * time.Second)
			if l := w.record.Last; l == nil || l.Done || l.Reason != pair.ReasonFenceFailed || w.record.Epoch != 1 {
				t.Errorf("epoch %d, %+v", w.record.Epoch, l)
			}
			w.hosts["a"].thaw()
			w.armedAgain(t)
		}},
		{"host stated off, but the mirror reaches it: nothing moves", func(t *testing.T, w *world) {
			w.loseMirror(t)
			w.cut("a", "w")
			w.hosts["b"].boot()
			w.run(10 * time.Second)
			from := w.now
			w.mustRefuse(t, off, pair.ReasonPrimaryHeard)
			w.run(20 * time.Second)
			w.wantSteady(t, from, 1)
		}},
		{"host stated off, but the witness reaches it: nothing moves", func(t *testing.T, w *world) {
			w.loseMirror(t)
			w.cut("a", "b")
			w.oneWay("w", "a")
			w.hosts["b"].boot()
			w.run(10 * time.Second)
			from := w.now
			w.submitRequest(off)
			w.run(30 * time.Second)
			w.wantSteady(t, from, 1)
			w.cuts = map[string]bool{}
			w.armedAgain(t)
		}},
		{"new leader in each step of a forced failover over a host that is off", func(t *testing.T, w *world) {
			w.loseMirror(t)
			w.hosts["a"].powerOff()
			w.hosts["b"].boot()
			w.run(10 * time.Second)
			from := w.now
			w.mustSubmit(t, off)
			for range 3 {
				w.run(3 * time.Second)
				w.electLeader(300 * time.Millisecond)
			}
			w.run(20 * time.Second)
			w.servedBy(t, "b", from, 25*time.Second)
			w.hosts["a"].boot()
			w.armedAgain(t)
		}},
		{"release request that ended long ago, relayed by a mirror that has not been notified",
			func(t *testing.T, w *world) {
				w.cut("a", "w")
				w.cut("a", "b")
				w.mustSubmit(t, pair.ForcedFailoverRequest{By: "op"})
				w.run(100 * time.Millisecond)
				w.cut("b", "w") // b knows of the request, but not of its end
				w.run(200 * time.Millisecond)
				w.heal("a", "w")
				w.heal("a", "w")
				w.hosts["a"].freeze()
				if !w.runUntil(60*time.Second, func() bool { return w.record.Procedure == nil }) {
					t.Fatal("the procedure does not end")
				}
				w.hosts["a"].thaw()
				w.run(5 * time.Second)
				if !w.hosts["a"].db.running {
					t.Fatal("a does not serve")
				}
				from := w.now
				w.heal("a", "b")
				w.run(10 * time.Second)
				w.wantSteady(t, from, 1)
				w.heal("b", "w")
				w.armedAgain(t)
			}},
		{"mirror that missed the end of a forced failover grants leases again", func(t *testing.T, w *world) {
			w.hosts["a"].freeze()
			w.hosts["b"].fail[lease.OpPromote] = 1
			w.mustSubmit(t, pair.ForcedFailoverRequest{By: "op"})
			w.hosts["b"].db.data = false // it cannot be promoted, so that the procedure fails
			if !w.runUntil(10*time.Second, func() bool {
				return w.record.Procedure != nil && w.record.Procedure.Step == pair.StepWithhold
			}) {
				t.Fatal("not withheld")
			}
			w.run(time.Second)
			w.cut("b", "w")
			w.hosts["a"].thaw()
			w.run(100 * time.Millisecond)
			if !w.runUntil(60*time.Second, func() bool { return w.record.Procedure == nil }) {
				t.Fatal("the procedure does not end")
			}
			w.hosts["b"].db.data = true
			w.run(10 * time.Second)
			if w.hosts["a"].state.Report(w.hosts["a"].now()).Serving {
				w.loseWitness()
				from := w.now
				w.run(10 * time.Second)
				if gap := w.longestGap(from); w.record.Right == pair.RightLeased && gap > time.Second {
					t.Errorf("no write for %v although the partner could grant leases", gap)
				}
				w.electLeader(0)
			}
			w.heal("b", "w")
			w.armedAgain(t)
		}},
	})
}
