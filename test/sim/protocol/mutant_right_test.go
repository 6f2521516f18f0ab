package protocol

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestMutantsOfRights checks when an agent may trust and act on its knowledge of the right.
func TestMutantsOfRights(t *testing.T) {
	runScenarios(t, []scenario{
		{"late answer with a sole right", func(t *testing.T, w *world) {
			w.loseMirror(t)
			a := w.hosts["a"]
			record := w.record
			sole := a.witnessResponse(&record, w.leader, pair.Answer{})
			sole.Sent = a.now()
			w.hosts["b"].boot()
			w.armedAgain(t)
			w.cut("a", "w")
			w.cut("a", "b")
			w.run(500 * time.Millisecond)
			a.step(sole)
			w.run(10 * time.Second) // two primaries, if a believes it
			w.heal("a", "w")
			w.heal("a", "b")
			w.armedAgain(t)
		}},
		{"sole of an earlier epoch, and a later one learned from the partner only", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.run(3 * time.Second)
			w.oneWay("w", "b") // b goes on believing sole
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeAutomatic}})
			if !w.runUntil(10*time.Second, func() bool { return w.record.Armed() }) {
				t.Fatal("not armed")
			}
			w.hosts["a"].crash()
			if !w.runUntil(10*time.Second, func() bool { return w.hosts["b"].file.Epoch == 2 }) {
				t.Fatal("b has not learned of its promotion")
			}
			w.run(time.Second)
			w.cut("a", "b")
			w.cut("b", "w")
			w.run(15 * time.Second)
			w.cuts = map[string]bool{}
			w.armedAgain(t)
		}},
		{"arm that is on its way into the log when its agent restarts", func(t *testing.T, w *world) {
			w.loseMirror(t)
			a := w.hosts["a"]
			w.hosts["b"].boot()
			if !w.runUntil(20*time.Second, func() bool { return a.state.Report(a.now()).Request == protocol.RequestArm }) {
				t.Fatal("a does not ask to arm")
			}
			w.commits = func() time.Duration { return 2 * time.Second }
			w.run(20 * time.Millisecond)
			w.commits = nil
			a.killAgent()
			a.boot()
			w.run(500 * time.Millisecond) // the record is still sole
			w.cut("a", "w")
			w.cut("a", "b")
			w.run(15 * time.Second)
			w.cuts = map[string]bool{}
			w.armedAgain(t)
		}},
		{"resumed without a mirror", func(t *testing.T, w *world) {
			w.setMode(t, pair.ModeManual)
			w.loseMirror(t)
			w.isolateHosts("a")
			w.setMode(t, pair.ModeAutomatic)
			if w.run(time.Second); w.record.Right != pair.RightSole {
				t.Error("armed, but the mirror lacks acknowledged writes")
			}
		}},
		{"mirror that keeps up, and commits that cannot be held for it", func(t *testing.T, w *world) {
			w.loseMirror(t)
			a := w.hosts["a"]
			a.hang[lease.OpHold] = true
			w.hosts["b"].boot()
			w.run(10 * time.Second)
			if w.record.Right != pair.RightSole {
				t.Error("armed, but commits that the mirror may lack are acknowledged")
			}
			a.hang[lease.OpHold] = false
			w.armedAgain(t)
		}},
		{"answer to a request from before the database died", func(t *testing.T, w *world) {
			w.loseMirror(t)
			a := w.hosts["a"]
			record := w.record
			msg := a.witnessResponse(&record, w.leader, pair.Answer{Lease: 3 * time.Second})
			msg.Sent = a.now()
			w.cut("a", "w")
			a.crash()
			w.run(5 * time.Millisecond)
			a.step(msg)
			w.run(2 * time.Second)
			if a.db.isOpen() {
				t.Error("a was opened again on an answer to a request from before its end")
			}
			w.heal("a", "w")
			w.hosts["b"].boot()
			w.armedAgain(t)
		}},
		{"request to arm that arrives again after an expose", func(t *testing.T, w *world) {
			w.loseMirror(t)
			a := w.hosts["a"]
			w.hosts["b"].boot()
			if !w.runUntil(20*time.Second, func() bool { return a.report().Request == protocol.RequestArm }) {
				t.Fatal("a does not ask to arm")
			}
			late := a.convertReport(a.report())
			w.armedAgain(t)
			w.loseMirror(t)
			w.isolateHosts("a")
			w.deliverLateReport(late)
			if w.run(time.Second); w.record.Right != pair.RightSole {
				t.Error("armed, but the mirror lacks acknowledged writes")
			}
		}},
		{"arm that comes twice, the second time after an expose", func(t *testing.T, w *world) {
			w.hosts["b"].powerOff()
			w.run(10 * time.Second)
			c := pair.Command{Pair: w.record.ID, Revision: w.record.Revision - 1, Term: w.leader.term, Body: pair.Arm{Host: "a"}}
			var refusal *pair.Refusal
			if _, _, err := w.record.Apply(c, w.leader.term); !errors.As(err, &refusal) || refusal.Reason != pair.ReasonStaleRevision {
				t.Errorf("an arm of revision %v was accepted at %v: %v", c.Revision, w.record.Revision, err)
			}
		}},
	})
}

// TestMutantsOfOrder checks rule R7: state is saved before any action or reply that depends on it.
func TestMutantsOfOrder(t *testing.T) {
	timing := lease.Timing{Heartbeat: 500 * time.Millisecond, Lease: 3 * time.Second, Guard: 300 * time.Millisecond,
		MirrorTimeout: 2 * time.Second}
	file := lease.File{Pair: "p1", Name: "p1", Epoch: 1, Primary: "a", Mirror: "b", Revision: 5, Longest: timing.Lease,
		Timing: timing, Peer: lease.Peer{Host: "a", ServiceAddress: "db"}}
	now := lease.Instant(100 * time.Second)
	s := lease.New("b", file, true, lease.Mark{}, now)
	s, _ = lease.Step(s, lease.EngineObserved{Engine: lease.Observation{Began: now, Running: true, Role: lease.RoleMirror, Run: "1",
		Promotable: true, Following: true}}, now)
	now = now.Add(10 * time.Second)
	msg := lease.WitnessResponse{Sent: now, Term: 1, Revision: 6, Epoch: 2, Primary: "b", Mirror: "a", Right: lease.RightLeased,
		Automatic: true, Timing: timing, Longest: timing.Lease, Peer: file.Peer, Name: "p1", Lease: timing.Lease}
	events := map[string]lease.Event{
		"promotion": msg,
		"later epoch, asked by the partner": lease.PartnerRequest{Host: "a", Message: lease.PartnerMessage{Pair: "p1", Epoch: 3, Primary: "a",
			AskLease: true, Longest: timing.Lease}},
	}
	for name, ev := range events {
		_, actions := lease.Step(s, ev, now)
		acts := func(a lease.Action) bool {
			do, isDo := a.(lease.Do)
			switch a.(type) {
			case lease.Renew, lease.ReplyPartner, lease.SendWitness, lease.SendPartner:
				return true
			}
			return isDo && do.Op != lease.OpNone
		}
		isSave := func(a lease.Action) bool { _, ok := a.(lease.Save); return ok }
		first := slices.IndexFunc(actions, acts)
		if first < 0 || !slices.ContainsFunc(actions, isSave) || slices.ContainsFunc(actions[first:], isSave) {
			t.Errorf("%s: saved after it was acted on: %T", name, actions)
		}
	}
}
