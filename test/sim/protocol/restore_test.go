package protocol

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestRestoredWitness checks rule R15.
func TestRestoredWitness(t *testing.T) {
	runScenarios(t, []scenario{
		{"restored from an old backup: adopted, and served all the time", func(t *testing.T, w *world) {
			old := w.record
			w.mustSubmit(t, pair.SwitchoverRequest{By: "op"})
			w.run(5 * time.Second)
			w.mustSubmit(t, pair.SwitchoverRequest{By: "op"})
			w.run(10 * time.Second)
			w.mustSubmit(t, pair.SwitchoverRequest{By: "op"})
			w.armedAgain(t)
			from := w.now
			w.restore(old, w.term)
			w.run(20 * time.Second)
			if w.record.Epoch != 5 || w.record.Primary != "b" || w.record.Stage != pair.StageReady {
				t.Errorf("epoch %d of %s, stage %v", w.record.Epoch, w.record.Primary, w.record.Stage)
			}
			if gap := w.longestGap(from); gap > 300*time.Millisecond {
				t.Errorf("gap %v", gap)
			}
			w.armedAgain(t)
		}},
		{"new group has a lower term than agents have seen: it still fails over", func(t *testing.T, w *world) {
			for range 5 {
				w.electLeader(100 * time.Millisecond)
				w.run(2 * time.Second)
			}
			w.restore(w.record, 1)
			w.run(10 * time.Second)
			w.armedAgain(t)
			from := w.now
			w.hosts["a"].powerOff()
			w.run(10 * time.Second)
			w.servedBy(t, "b", from, 3500*time.Millisecond)
		}},
		{"exposed since the backup: not adopted as armed", func(t *testing.T, w *world) {
			old := w.record
			w.cut("a", "b")
			w.run(10 * time.Second)
			w.restore(old, w.term)
			if w.runUntil(20*time.Second, func() bool { return w.record.Armed() }) || w.record.Stage != pair.StageReady {
				t.Errorf("%s; b lacks %d writes", w.summary(), len(w.missingWrites(w.hosts["b"].db)))
			}
		}},
		{"epoch file missing: nothing is decided until an operator waives it", func(t *testing.T, w *world) {
			old := w.record
			w.hosts["b"].powerOff()
			w.hosts["b"].loseFile()
			w.run(10 * time.Second)
			w.restore(old, w.term)
			w.run(20 * time.Second)
			if w.record.Stage != pair.StageRestored {
				t.Fatalf("stage %v", w.record.Stage)
			}
			from := w.now
			w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "b", By: "op"})
			w.run(20 * time.Second)
			if w.record.Stage != pair.StageReady || w.record.Primary != "a" {
				t.Errorf("stage %v, primary %s", w.record.Stage, w.record.Primary)
			}
			w.wantSteady(t, from, w.record.Epoch)
			w.hosts["b"].boot()
			w.armedAgain(t)
		}},
		{"host whose file was waived returns with a later epoch: no epoch is reused", func(t *testing.T, w *world) {
			w.asIs = true // the operator was wrong, so writes may be lost
			old := w.record
			w.hosts["a"].crash()
			w.run(5 * time.Second) // b is primary of epoch 2
			w.hosts["b"].powerOff()
			w.hosts["a"].freeze() // has not been notified
			file := w.hosts["a"].file
			w.run(time.Second)
			if file.Epoch != 2 {
				t.Logf("a's file has epoch %d", file.Epoch)
			}
			w.hosts["a"].thaw()
			w.hosts["a"].killAgent()
			w.hosts["a"].file.Epoch, w.hosts["a"].file.Primary, w.hosts["a"].file.Mirror = 1, "a", "b"
			w.hosts["a"].file.Released = 0
			w.hosts["a"].boot()
			w.restore(old, w.term)
			w.run(5 * time.Second)
			w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "b", By: "op"})
			w.run(10 * time.Second)
			epoch := w.record.Epoch
			if w.hosts["b"].file.Epoch >= epoch {
				t.Errorf("epoch %d of %s was given, b remembers epoch %d of %s", epoch, w.record.Primary,
					w.hosts["b"].file.Epoch, w.hosts["b"].file.Primary)
			}
			w.hosts["b"].boot()
			if !w.runUntil(30*time.Second, func() bool { return w.record.Armed() }) || w.record.Epoch != epoch {
				t.Errorf("epoch %d, right %v", w.record.Epoch, w.record.Right)
			}
		}},
		{"restored from a backup with other hosts: reported, and not proposed again and again", func(t *testing.T, w *world) {
			old := w.record
			newHost(w, "c").boot()
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.run(2 * time.Second)
			w.mustSubmit(t, pair.CommandRequest{Body: pair.ReplaceMirror{Member: pair.Member{Host: "c", Instance: "db"}}})
			w.run(20 * time.Second)
			w.mustSubmit(t, pair.SwitchoverRequest{By: "op"})
			w.run(20 * time.Second)
			if w.record.Primary != "c" {
				t.Fatalf("primary %s", w.record.Primary)
			}
			w.restore(old, w.term)
			w.run(20 * time.Second)
			w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "b", By: "op"})
			w.run(10 * time.Second)
			v := pair.Explain(w.record, w.leader.watch, w.witnessNow())
			if w.record.Stage != pair.StageRestored || len(v) != 1 || v[0].OK() {
				t.Errorf("stage %v, %v", w.record.Stage, v)
			}
		}},
		{"leader that learns of a higher revision takes no orders for the pair", func(t *testing.T, w *world) {
			r := w.hosts["b"].convertReport(w.hosts["b"].report())
			r.Sequence += 1000
			r.Revision = w.record.Revision + 5
			w.step(w.leader, &pair.ReportReceived{Report: r, Receipt: w.witnessNow()})
			w.run(100 * time.Millisecond)
			w.mustRefuse(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}}, pair.ReasonAhead)
			w.mustRefuse(t, pair.ForcedFailoverRequest{By: "op"}, pair.ReasonAhead)
			w.mustRefuse(t, pair.SwitchoverRequest{By: "op"}, pair.ReasonAhead)
		}},
		{"restored within a leader's term: waits one longest lease from then on", func(t *testing.T, w *world) {
			// The record is exchanged under a leader that has led for a while, as the ledger does it.
			w.run(10 * time.Second)
			before := w.record
			after, _, err := w.record.Apply(pair.Command{Pair: "p1", Revision: w.record.Revision,
				Body: pair.Restore{Generation: 1}}, w.leader.term)
			if err != nil {
				t.Fatal(err)
			}
			w.record = after
			from := w.now
			w.step(w.leader, pair.Applied{Before: before, Body: pair.Restore{Generation: 1}})
			w.runUntil(10*time.Second, func() bool { return w.record.Stage == pair.StageReady })
			if waited := w.now - from; waited < 3*time.Second || waited > 4*time.Second {
				t.Errorf("adopted after %v", waited)
			}
		}},
	})
}

// TestRestoredWhileForming: the backup was taken while the pair was forming.
func TestRestoredWhileForming(t *testing.T) {
	w := newTracedWorld(t)
	old := w.record
	if old.Stage != pair.StageForming {
		t.Fatal(old.Stage)
	}
	w.runUntil(15*time.Second, func() bool { return w.record.Armed() })
	w.run(2 * time.Second)
	w.mustSubmit(t, pair.SwitchoverRequest{By: "op"})
	w.armedAgain(t)
	from := w.now
	w.restore(old, w.term)
	w.run(20 * time.Second)
	if w.record.Stage != pair.StageReady || w.record.Primary != "b" || w.record.Epoch <= 2 {
		t.Errorf("stage %v, epoch %d of %s", w.record.Stage, w.record.Epoch, w.record.Primary)
	}
	if gap := w.longestGap(from); gap > 300*time.Millisecond {
		t.Errorf("gap %v", gap)
	}
	w.armedAgain(t)
}

// TestRestoredBeforeReplacement restores a backup of a and b after c has replaced b, and a was lost. The epoch files of
// a and b cannot show whether c has taken over (rule R25).
func TestRestoredBeforeReplacement(t *testing.T) {
	restore := func(t *testing.T, w *world, lost ...string) {
		t.Helper()
		backup := w.record
		w.loseMirror(t)
		newHost(w, "c").boot()
		w.mustSubmit(t, pair.CommandRequest{Body: pair.ReplaceMirror{Member: pair.Member{Host: "c", Instance: "db"}}})
		w.armedAgain(t)
		w.powerOffHosts(lost...)
		w.run(10 * time.Second)
		w.cut("a", "c")
		w.restore(backup, 0)
		w.bootHosts("a", "b")
		if w.run(20 * time.Second); w.record.Stage != pair.StageRestored {
			t.Fatalf("adopted without news of c: %s", w.summary())
		}
	}
	runScenarios(t, []scenario{
		{"the new mirror has taken over, and keeps serving", func(t *testing.T, w *world) {
			restore(t, w, "a")
			w.heal("a", "c")
			w.run(10 * time.Second)
			w.servedBy(t, "c", w.now-time.Second, time.Second)
		}},
		{"it has not, and the primary reaches it", func(t *testing.T, w *world) {
			restore(t, w, "a", "c")
			w.heal("a", "c")
			w.bootHosts("c")
			w.armedAgain(t)
		}},
		{"an operator gives it up", func(t *testing.T, w *world) {
			restore(t, w, "a", "c")
			w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "c"})
			w.armedAgain(t)
		}},
	})
}

// TestOnlyUnlistedHostKnows: c has replaced b, which was off. The witness and a then both go back to before that, so only
// c has the later commits, and no host of the backup knows of c (rule R25).
func TestOnlyUnlistedHostKnows(t *testing.T) {
	restore := func(t *testing.T, w *world, failOver bool) {
		t.Helper()
		backup, revert := w.record, w.hosts["a"].snapshotDisks()
		w.loseMirror(t)
		newHost(w, "c").boot()
		w.mustSubmit(t, pair.CommandRequest{Body: pair.ReplaceMirror{Member: pair.Member{Host: "c", Instance: "db"}}})
		w.armedAgain(t)
		if revert(); failOver {
			w.run(10 * time.Second)
		}
		w.cut("a", "c")
		w.restore(backup, 0)
		w.bootHosts("a")
		w.run(time.Second)
		w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "b"})
		if w.run(20 * time.Second); w.record.Stage != pair.StageRestored {
			t.Fatalf("adopted although c reports a later epoch: %s", w.summary())
		}
		w.heal("a", "c")
	}
	runScenarios(t, []scenario{
		{"it has taken over, and stays the primary", func(t *testing.T, w *world) {
			restore(t, w, true)
			mistyped := w.replicaRequest("c", false, 0)
			mistyped.Replica.Instance = "bd"
			w.mustRefuse(t, mistyped, pair.ReasonForming, "--host c=db")
			w.mustSubmit(t, w.replicaRequest("c", false, 0))
			w.armedAgain(t)
			w.wantRoles(t, "c", "a")
		}},
		{"it is added, and its mark keeps the reverted primary closed", func(t *testing.T, w *world) {
			restore(t, w, false)
			w.mustSubmit(t, w.replicaRequest("c", false, 0))
			w.wantNoWrites(t, 20*time.Second)
			w.mustSubmit(t, pair.ForcedFailoverRequest{AcceptLoss: true, By: "op"})
			w.armedAgain(t)
			w.wantRoles(t, "c", "a")
		}},
		{"an operator gives it up", func(t *testing.T, w *world) {
			restore(t, w, false)
			w.powerOffHosts("c")
			w.acceptLoss(w.missingWrites(w.hosts["a"].db))
			w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "c"})
			w.waitFor(t, time.Minute, "a serves", w.hosts["a"].db.isOpen)
		}},
	})
}

// TestRestoredWithoutPrimary restores a backup of a and b after c has replaced b and become the primary. The operator
// names the hosts that the backup lacks (rule R25).
func TestRestoredWithoutPrimary(t *testing.T) {
	restore := func(t *testing.T, w *world, newcomers ...string) {
		t.Helper()
		backup := w.record
		for _, name := range newcomers {
			newHost(w, name).boot()
			for _, b := range []pair.Body{
				pair.SetMode{Mode: pair.ModeManual},
				pair.ReplaceMirror{Member: pair.Member{Host: pair.HostID(name), Instance: "db"}},
				pair.SetMode{Mode: pair.ModeAutomatic},
			} {
				w.mustSubmit(t, pair.CommandRequest{Body: b})
				w.run(2 * time.Second)
			}
			w.armedAgain(t)
			w.mustSubmit(t, pair.SwitchoverRequest{})
			w.armedAgain(t)
		}
		w.restore(backup, 0)
		w.run(10 * time.Second)
		w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "b"})
		if w.run(10 * time.Second); w.record.Stage != pair.StageRestored {
			t.Fatalf("adopted without its primary: %s", w.summary())
		}
	}
	wantAdoption := func(t *testing.T, w *world, primary, mirror pair.HostID) {
		t.Helper()
		from := w.now
		w.armedAgain(t)
		w.wantRoles(t, primary, mirror)
		if gap := w.longestGap(from); gap > 300*time.Millisecond || w.record.Replicas != nil {
			t.Errorf("no write for %v; replicas %v", gap, w.record.Replicas)
		}
	}
	runScenarios(t, []scenario{
		{"it keeps serving", func(t *testing.T, w *world) {
			restore(t, w, "c")
			newHost(w, "d").boot()
			w.mustRefuse(t, w.replicaRequest("d", false, 0), pair.ReasonForming, "if it was the last primary")
			w.mustSubmit(t, w.replicaRequest("c", false, 0))
			wantAdoption(t, w, "c", "a")
		}},
		{"both hosts are new", func(t *testing.T, w *world) {
			restore(t, w, "c", "d")
			for _, name := range []string{"c", "d"} {
				w.mustSubmit(t, w.replicaRequest(name, false, 0))
				w.run(2 * time.Second)
			}
			w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "a"})
			wantAdoption(t, w, "d", "c")
		}},
		{"both are new, and giving one up does not give up the other", func(t *testing.T, w *world) {
			restore(t, w, "c", "d")
			w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "a"})
			w.powerOffHosts("c")
			w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "c"})
			if w.run(20 * time.Second); w.record.Stage != pair.StageRestored {
				t.Errorf("adopted without d: %s", w.summary())
			}
		}},
		{"it is lost, and the pair can be removed", func(t *testing.T, w *world) {
			restore(t, w, "c")
			w.powerOffHosts("c")
			w.mustSubmit(t, pair.AddReplicaRequest{Replica: w.replicaRequest("c", false, 0).Replica})
			w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "c"})
			w.wantNoWrites(t, 10*time.Second)
			w.mustSubmit(t, pair.RemoveRequest{HostOff: "c"})
			w.waitFor(t, time.Minute, "the pair is removed", func() bool { return w.record.Stage == pair.StageRemoved })
		}},
	})
}

// TestRestoredBeforeBreakGlass: a replica remembers a break glass that was recorded after the backup, and has missed
// the switchover that followed. Its report arrives first, and must not decide who the primary is (rule R15).
func TestRestoredBeforeBreakGlass(t *testing.T) {
	w := sitesWorld(t)
	w.mustSubmit(t, w.replicaRequest("s", false, 0))
	w.wantRecovery(t)
	backup := w.record
	w.loseWitness()
	w.powerOffHosts("b")
	w.run(10 * time.Second)
	w.hosts["a"].step(lease.Override{})
	w.waitFor(t, 10*time.Second, "s learns of the break glass", func() bool { return w.hosts["s"].file.Override })
	w.isolateHosts("s")
	w.electLeader(0)
	w.run(5 * time.Second)
	w.bootHosts("b")
	w.armedAgain(t)
	w.mustSubmit(t, pair.SwitchoverRequest{})
	w.armedAgain(t)
	w.restore(backup, 0)
	w.heal("s", "w")
	w.cutBetween([]string{"a", "b"}, "w")
	w.run(time.Second)
	w.heal("a", "w")
	w.heal("b", "w")
	w.run(10 * time.Second)
	w.wantRoles(t, "b", "a")
	w.wantRecovery(t)
}

// TestRestoredWithRemovedReplica: a replica that has left since the backup has no epoch file. That must not void the
// marks, which keep a reverted primary closed (rule R27).
func TestRestoredWithRemovedReplica(t *testing.T) {
	w := sitesWorld(t, "c", "s")
	backup := w.record
	w.mustSubmit(t, pair.CommandRequest{Body: pair.RemoveReplica{Host: "s"}})
	w.run(2 * time.Second)
	w.powerOffHosts("s")
	revert := w.hosts["a"].snapshotDisks()
	w.run(10 * time.Second)
	revert()
	w.restore(backup, 0)
	w.bootHosts("a")
	w.run(5 * time.Second)
	w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "s"})
	if w.wantNoWrites(t, 15*time.Second); !w.hosts["a"].report().LacksMark {
		t.Errorf("a is not found to be older than the pair: %s", w.summary())
	}
}
