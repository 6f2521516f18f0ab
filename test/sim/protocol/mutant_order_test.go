package protocol

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestMutantsOfOrders covers operators' requests and their permitted effects (R13, R14, R16).
func TestMutantsOfOrders(t *testing.T) {
	off := pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a", By: "op"}
	runScenarios(t, []scenario{
		{"order for an epoch that is over", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.SwitchoverRequest{By: "op"})
			w.run(5 * time.Second)
			var got *pair.Refusal
			w.tokens[9] = func(r *pair.Refusal) { got = r }
			w.step(w.leader, pair.AdminCall{Token: 9, Epoch: 1, Request: pair.ForcedFailoverRequest{AcceptLoss: true, By: "op"}})
			w.run(time.Second)
			if got == nil || got.Reason != pair.ReasonStaleEpoch {
				t.Errorf("a forced failover that names epoch 1 at epoch %d: %v", w.record.Epoch, got)
			}
		}},
		{"host stated off, and the witness reaches it, for longer than a release may take", func(t *testing.T, w *world) {
			w.loseMirror(t)
			w.cut("a", "b")
			w.oneWay("w", "a")
			w.hosts["b"].boot()
			w.run(10 * time.Second)
			from := w.now
			w.submitRequest(off)
			w.run(60 * time.Second)
			w.wantSteady(t, from, 1)
		}},
		{"release with everything, which the mirror learns of only from the witness", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.run(5 * time.Second)
			from := w.now
			w.mustSubmit(t, pair.SwitchoverRequest{By: "op"})
			w.runUntilReleased("a")
			w.cut("a", "b")
			w.run(10 * time.Second)
			w.servedBy(t, "b", from, w.record.LongestLease+time.Second) // b has to keep its promise
		}},
		{"the mirror's agent starts just after the release: the switchover waits for it", func(t *testing.T, w *world) {
			from := w.now
			w.mustSubmit(t, pair.SwitchoverRequest{By: "op"})
			w.runUntilReleased("a")
			w.hosts["b"].killAgent()
			w.run(500 * time.Millisecond)
			w.hosts["b"].boot()
			w.run(10 * time.Second)
			w.servedBy(t, "b", from, w.record.LongestLease+2*time.Second)
		}},
		{"a failover is forced long after the release, just as the mirror starts", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.run(5 * time.Second)
			w.mustSubmit(t, pair.SwitchoverRequest{By: "op"})
			w.runUntilReleased("a")
			w.hosts["b"].killAgent()
			w.run(100 * time.Millisecond)
			w.hosts["a"].powerOff()
			w.run(time.Minute)
			w.hosts["b"].boot()
			w.run(500 * time.Millisecond)
			from := w.now
			w.mustSubmit(t, pair.ForcedFailoverRequest{By: "op", HostOff: "a", AcceptLoss: true})
			w.run(10 * time.Second)
			w.servedBy(t, "b", from, w.record.LongestLease+time.Second)
		}},
		{"the mirror's agent keeps restarting after the release: the primary returns", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.SwitchoverRequest{By: "op"})
			w.runUntilReleased("a")
			from := w.now
			for range 10 {
				w.hosts["b"].killAgent()
				w.run(100 * time.Millisecond)
				w.hosts["b"].boot()
				w.run(2 * time.Second)
			}
			w.servedBy(t, "a", from, 2*w.record.LongestLease+3*time.Second)
		}},
		{"released with a sole right, and no host can take over yet", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.run(5 * time.Second)
			w.mustSubmit(t, pair.SwitchoverRequest{By: "op"})
			w.cut("b", "w")
			w.runUntilReleased("a")
			w.run(2 * time.Second)
			if a := w.hosts["a"]; a.db.isOpen() || a.file.Epoch > 1 {
				t.Errorf("a serves epoch %d, and has released epoch 1", a.file.Epoch)
			}
			w.heal("b", "w")
			w.runUntil(30*time.Second, func() bool { return w.record.Procedure == nil })
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeAutomatic}})
			w.armedAgain(t)
		}},
		{"primary that falls silent while its pair is removed", func(t *testing.T, w *world) {
			w.loseMirror(t)
			w.mustSubmit(t, pair.RemoveRequest{By: "op"})
			w.hosts["a"].freeze()
			w.run(60 * time.Second)
			if w.record.Stage != pair.StageReady || w.record.Procedure != nil {
				t.Errorf("stage %v without the primary's confirmation, in progress: %+v", w.record.Stage, w.record.Procedure)
			}
		}},
	})
}

// TestMutantsOfForming checks rule R16: a pair does not begin with an instance that another one has.
func TestMutantsOfForming(t *testing.T) {
	w := newTracedWorld(t)
	w.cut("b", "w")
	w.run(time.Second)
	b := w.hosts["b"]
	for range 10 {
		r := b.convertReport(lease.Report{Pair: "p1", FileKnown: true, Urgent: true, Engine: b.db.observeState()})
		r.OtherRight = true
		w.deliverLateReport(r)
		w.run(500 * time.Millisecond)
	}
	if w.record.Stage != pair.StageForming {
		t.Errorf("stage %v, although b holds a right or a promise under another id", w.record.Stage)
	}
}

// TestMutantsOfForgetting checks that a host that has lost its right stays fenced when it leaves the pair,
// whichever of the two it learns first.
func TestMutantsOfForgetting(t *testing.T) {
	for offset := time.Duration(0); offset < observeInterval; offset += 20 * time.Millisecond {
		w := armedWorld(t)
		a := w.hosts["a"]
		a.kernel = true
		w.run(time.Second)
		a.freeze() // only the kernel fence can stop it now
		w.cut("a", "w")
		w.cut("a", "b")
		if !w.runUntil(10*time.Second, func() bool { return w.record.Primary == "b" && w.record.Right == pair.RightSole }) {
			t.Fatal("b does not serve alone")
		}
		newHost(w, "c").boot()
		w.run(time.Second)
		w.mustSubmit(t, pair.CommandRequest{Body: pair.ReplaceMirror{Member: pair.Member{Host: "c", Instance: "db"}, By: "op"}})
		w.run(2*time.Second + offset)
		w.cuts = map[string]bool{}
		a.thaw()
		w.run(5 * time.Second)
		if a.db.isOpen() {
			t.Errorf("a is open, thawed after %v", offset)
		}
	}
}

// runUntilReleased returns as soon as a host has saved its release of the first epoch, before anyone knows of it.
func (w *world) runUntilReleased(host string) {
	for end := w.now + 2*time.Second; w.hosts[host].file.Released == 0 && w.now < end; {
		w.run(time.Millisecond)
	}
}
