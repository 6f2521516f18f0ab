package protocol

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// wantClosed checks that nobody acknowledges a write for a minute, and that the host reports why.
func (w *world) wantClosed(t *testing.T, older string) {
	t.Helper()
	acked := len(w.acked)
	if w.run(time.Minute); len(w.acked) > acked || !w.hosts[older].report().LacksMark {
		t.Fatalf("%d writes were acknowledged; %s reports %+v", len(w.acked)-acked, older, w.hosts[older].report())
	}
}

func (w *world) setMode(t *testing.T, mode pair.Mode) {
	t.Helper()
	w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: mode}})
}

// snapshotAfterBatch takes a snapshot just after the marks were logged, and lets clients write for two seconds.
func (w *world) snapshotAfterBatch(host string) (revert func()) {
	w.run(w.leader.nextMarks - w.now + 2*tick)
	defer w.run(2 * time.Second)
	return w.hosts[host].snapshotDisks()
}

func (w *world) revertPausedPrimary(t *testing.T) {
	t.Helper()
	w.setMode(t, pair.ModeManual)
	w.snapshotAfterBatch("a")()
	w.hosts["a"].boot()
	w.wantClosed(t, "a")
	if w.record.Epoch != 1 {
		t.Errorf("the older primary was given epoch %d", w.record.Epoch)
	}
}

// TestRevertedPrimary checks rules R27 and R28 for a primary whose disks go back.
func TestRevertedPrimary(t *testing.T) {
	runScenarios(t, []scenario{
		{"paused: it stays closed until the mirror is promoted", func(t *testing.T, w *world) {
			w.revertPausedPrimary(t)
			w.mustSubmit(t, pair.ForcedFailoverRequest{AcceptLoss: true, By: "op"})
			w.run(5 * time.Second)
			w.setMode(t, pair.ModeAutomatic)
			if w.armedAgain(t); len(w.forgiven) > 0 {
				t.Errorf("%d writes were lost", len(w.forgiven))
			}
		}},
		{"paused: one request keeps the older data", func(t *testing.T, w *world) {
			w.mustRefuse(t, pair.PromoteReplicaRequest{Target: w.record.Primary, AcceptLoss: true}, pair.ReasonAlreadyPrimary)
			w.revertPausedPrimary(t)
			w.mustRefuse(t, pair.PromoteReplicaRequest{Target: w.record.Primary}, pair.ReasonLossNotAccepted)
			w.acceptLoss(w.missingWrites(w.hosts["a"].db))
			w.mustSubmit(t, pair.PromoteReplicaRequest{Target: w.record.Primary, AcceptLoss: true, By: "op"})
			w.setMode(t, pair.ModeAutomatic)
			if w.armedAgain(t); w.record.Primary != "a" || !w.record.Cost.LossMore {
				t.Errorf("primary %s, cost %+v", w.record.Primary, w.record.Cost)
			}
		}},
		{"it forgets its release and gets a lease from the mirror, which keeps that promise", func(t *testing.T, w *world) {
			a, b := w.hosts["a"], w.hosts["b"]
			w.cut("a", "b")
			w.cut("b", "w")
			w.run(100 * time.Millisecond)
			revert := a.snapshotDisks()
			a.crash()
			w.waitFor(t, time.Second, "the witness hears of the release", func() bool { return w.leader.watch.Released == 1 })
			a.powerOff()
			revert()
			w.cut("a", "w")
			w.heal("a", "b")
			a.boot()
			acked := len(w.acked)
			w.waitFor(t, 20*time.Second, "a serves again", func() bool { return len(w.acked) > acked })
			w.cut("a", "b")
			w.heal("b", "w")
			w.waitFor(t, 20*time.Second, "b is promoted", func() bool { return b.db.primary })
			w.heal("a", "b")
			w.heal("a", "w")
			w.armedAgain(t)
		}},
		{"it forgets its release and gets a lease from the witness, which waits that out", func(t *testing.T, w *world) {
			a, b := w.hosts["a"], w.hosts["b"]
			w.cut("b", "w")
			w.run(time.Second)
			w.cut("a", "w")
			revert := a.snapshotDisks()
			a.crash()
			w.waitFor(t, time.Second, "b hears of the release", func() bool { return b.report().PartnerReleased == 1 })
			a.powerOff()
			revert()
			w.cut("a", "b")
			w.heal("a", "w")
			a.boot()
			w.waitFor(t, 20*time.Second, "a is open again", a.db.isOpen)
			w.cut("a", "w")
			w.heal("b", "w")
			w.waitFor(t, 20*time.Second, "b is promoted", func() bool { return b.db.primary })
			w.heal("a", "b")
			w.heal("a", "w")
			w.armedAgain(t)
		}},
		{"it learns of its promotion and reboots without the witness: it remembers the mark", func(t *testing.T, w *world) {
			a, b, revert := w.hosts["a"], w.hosts["b"], w.snapshotAfterBatch("b")
			a.powerOff()
			w.run(10 * time.Second)
			revert()
			b.boot()
			if !w.runUntil(10*time.Second, func() bool { return b.file.Primary == "b" }) {
				t.Fatal("b has not learned of its epoch")
			}
			b.powerOff()
			w.loseWitness()
			a.boot()
			b.boot()
			w.wantClosed(t, "b")
		}},
		{"its partner saves the mark while it may still be a clone", func(t *testing.T, w *world) {
			a, b, revert := w.hosts["a"], w.hosts["b"], w.snapshotAfterBatch("b")
			w.mustSubmit(t, pair.SwitchoverRequest{})
			w.waitFor(t, 10*time.Second, "a hands over", func() bool { return a.op.Op == lease.OpHandOver })
			w.cut("b", "w")
			w.electLeader(0) // it hears this boot of a, and cannot promote b yet
			w.run(time.Second)
			a.powerOff()
			a.boot()
			w.heal("b", "w")
			w.waitFor(t, 10*time.Second, "a knows the new epoch", func() bool { return a.file.Primary == "b" })
			a.powerOff()
			revert()
			w.loseWitness()
			a.boot()
			b.boot()
			w.wantClosed(t, "b")
		}},
		{"the witness is restored too: it adopts the mirror's mark", func(t *testing.T, w *world) {
			backup := w.record
			w.snapshotAfterBatch("a")()
			w.restore(backup, 0)
			w.hosts["a"].boot()
			w.wantClosed(t, "a")
		}},
		{"the witness is restored, and the last primary has lost its epoch file", func(t *testing.T, w *world) {
			backup, b := w.record, w.hosts["b"]
			w.hosts["a"].powerOff()
			w.run(10 * time.Second)
			b.powerOff()
			b.loseFile()
			w.reverted = true
			w.restore(backup, 0)
			w.bootHosts("a", "b")
			w.run(10 * time.Second)
			w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "b"})
			w.wantClosed(t, "a")
			w.mustSubmit(t, pair.ForcedFailoverRequest{AcceptLoss: true, Target: "b"})
			if w.armedAgain(t); slices.ContainsFunc(w.acked, func(a ack) bool { return !b.db.hasWrite(a.id) }) {
				t.Error("acknowledged writes were lost")
			}
		}},
		{"likewise if the waiver comes before that host is admitted", func(t *testing.T, w *world) {
			backup, b := w.record, w.hosts["b"]
			w.hosts["a"].powerOff()
			w.run(10 * time.Second)
			b.powerOff()
			b.loseFile()
			w.reverted = true
			w.restore(backup, 0)
			w.bootHosts("a", "b")
			w.run(time.Second)
			w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: "b"})
			w.isolateHosts("b")
			w.run(3 * time.Second)
			clear(w.cuts)
			w.wantClosed(t, "a")
		}},
		{"the mirror's agent has seen no mark: its commits are still kept", func(t *testing.T, w *world) {
			a := w.hosts["a"]
			w.mustSubmit(t, pair.SwitchoverRequest{By: "op"})
			for i := 0; i < 20_000 && !a.file.Data.Joined; i++ {
				w.run(time.Millisecond)
			}
			a.killAgent()
			w.run(10 * time.Second)
			w.snapshotAfterBatch("b")()
			a.powerOff()
			w.electLeader(time.Second)
			w.run(time.Second)
			w.hosts["b"].boot()
			w.run(20 * time.Second)
			a.boot()
			if w.run(30 * time.Second); !a.report().KeepsCommits {
				t.Error("a has rejoined")
			}
		}},
		{"a former primary that could not rejoin remembers the mark through a reboot", func(t *testing.T, w *world) {
			a, revert := w.hosts["a"], w.snapshotAfterBatch("b")
			a.powerOff()
			w.run(20 * time.Second)
			revert()
			w.bootHosts("a", "b")
			w.wantClosed(t, "b")
			a.powerOff()
			revert()
			w.electLeader(2 * time.Minute)
			w.bootHosts("a", "b")
			w.wantClosed(t, "b")
		}},
		{"so does a stopped mirror that has lost its epoch file", func(t *testing.T, w *world) {
			b, revert := w.hosts["b"], w.snapshotAfterBatch("a")
			w.setMode(t, pair.ModeManual)
			b.powerOff()
			b.loseFile()
			b.db.opaque = true
			revert()
			w.bootHosts("a", "b")
			if w.wantClosed(t, "a"); b.file.Data.Received.IsZero() {
				t.Error("b would forget the mark in a reboot")
			}
		}},
		{"no mark names the branch of a restart: its commits are still kept", func(t *testing.T, w *world) {
			a, b := w.hosts["a"], w.hosts["b"]
			b.killAgent()
			a.powerOff()
			a.boot()
			w.run(20 * time.Second)
			w.snapshotAfterBatch("a")()
			b.powerOff()
			w.electLeader(time.Second)
			w.run(time.Second)
			a.boot()
			w.run(20 * time.Second)
			b.boot()
			if w.run(30 * time.Second); !b.report().KeepsCommits {
				t.Error("b has rejoined")
			}
		}},
		{"exposed: the mark is logged when it falls silent", func(t *testing.T, w *world) {
			w.loseMirror(t)
			w.snapshotAfterBatch("a")()
			w.leader.nextMarks += time.Hour
			w.run(4 * time.Second)
			w.electLeader(0)
			w.hosts["a"].boot()
			w.wantClosed(t, "a")
		}},
		{"everything off: the mirror's own end is the mark", func(t *testing.T, w *world) {
			w.snapshotAfterBatch("a")()
			w.loseWitness()
			w.hosts["b"].powerOff()
			w.run(time.Second)
			w.hosts["a"].boot()
			w.hosts["b"].boot()
			w.wantClosed(t, "a")
			w.electLeader(0)
			w.run(10 * time.Second)
			w.armedAgain(t)
		}},
		{"it opens within the lag: the mirror keeps its commits", func(t *testing.T, w *world) {
			w.snapshotAfterBatch("a")()
			b := w.hosts["b"]
			b.powerOff()
			w.electLeader(time.Second)
			w.run(time.Second)
			w.hosts["a"].boot()
			w.run(20 * time.Second)
			had := len(b.db.log)
			b.boot()
			if w.run(time.Minute); !b.report().KeepsCommits || len(b.db.log) != had || !w.hosts["a"].db.isOpen() {
				t.Fatalf("b has %d of its %d writes, and reports %+v", len(b.db.log), had, b.report())
			}
			w.cut("a", "b")
			b.powerOff()
			b.boot()
			if w.run(20 * time.Second); !b.report().KeepsCommits {
				t.Error("after a reboot, b has forgotten that it keeps commits")
			}
			w.heal("a", "b")
			w.acceptLoss(w.missingWrites(w.hosts["a"].db))
			w.mustSubmit(t, pair.RecloneRequest{Host: "b"})
			w.armedAgain(t)
			from := w.now
			w.hosts["a"].crash()
			w.run(2 * time.Second)
			w.servedBy(t, "b", from, time.Second)
		}},
	})
}

// TestRevertedMirror checks rule R27 for the mirror of an armed pair that boots first, from older disks.
func TestRevertedMirror(t *testing.T) {
	revert := func(t *testing.T, w *world, wantEpoch protocol.Epoch) {
		t.Helper()
		w.snapshotAfterBatch("b")()
		w.hosts["a"].powerOff()
		w.run(4 * time.Second) // the witness admits the new boot at once, so its first answer has the mark
		w.hosts["b"].boot()
		if w.wantClosed(t, "b"); w.record.Epoch > wantEpoch || len(w.branches) > 1 {
			t.Errorf("epoch %d, want %d; promotions %v, want only the first", w.record.Epoch, wantEpoch, w.branches)
		}
	}
	runScenarios(t, []scenario{
		{"its end is unknown before recovery: the promotion fails", func(t *testing.T, w *world) {
			w.hosts["b"].db.opaque = true
			revert(t, w, 2)
			w.hosts["a"].boot()
			w.run(15 * time.Second)
			w.armedAgain(t)
		}},
		{"it reboots at once, and gets the mark only with its promotion, which fails", func(t *testing.T, w *world) {
			w.snapshotAfterBatch("b")()
			w.powerOffHosts("a")
			w.bootHosts("b")
			w.wantClosed(t, "b")
			w.bootHosts("a")
			w.run(15 * time.Second)
			w.armedAgain(t)
			w.wantRoles(t, "a", "b")
		}},
		{"the failed promotion goes on after all: the loss is stated", func(t *testing.T, w *world) {
			w.hosts["b"].db.opaque = true
			revert(t, w, 2)
			w.acceptLoss(w.missingWrites(w.hosts["b"].db))
			w.mustSubmit(t, pair.PromoteReplicaRequest{Target: w.record.Primary, AcceptLoss: true, By: "op"})
			if w.run(5 * time.Second); !w.record.Cost.Served || !w.record.Cost.LossMore {
				t.Errorf("cost %+v", w.record.Cost)
			}
		}},
		{"by less than the lag of the marks: the loss is not called zero", func(t *testing.T, w *world) {
			b := w.hosts["b"]
			w.cut("a", "w")
			w.cut("b", "w")
			back := b.snapshotDisks()
			w.run(300 * time.Millisecond)
			back()
			w.hosts["a"].powerOff()
			w.acceptLoss(w.missingWrites(b.db))
			w.heal("b", "w")
			b.boot()
			w.waitFor(t, 20*time.Second, "b is promoted", func() bool { return w.record.Primary == "b" })
			if c := w.record.Cost; c.Served || !c.LossMore {
				t.Errorf("cost at the decision %+v", c)
			}
			if w.run(20 * time.Second); len(w.forgiven) == 0 || !w.record.Cost.Served || !w.record.Cost.LossMore {
				t.Errorf("%d writes were lost; cost %+v", len(w.forgiven), w.record.Cost)
			}
		}},
		{"its server crashes as the primary is lost: the loss is not called zero", func(t *testing.T, w *world) {
			w.run(time.Second)
			w.hosts["a"].powerOff()
			w.hosts["b"].crash()
			if w.run(20 * time.Second); !w.record.Cost.Served || !w.record.Cost.LossMore {
				t.Errorf("cost %+v", w.record.Cost)
			}
		}},
		{"it has replicated since its crash: nothing is lost", func(t *testing.T, w *world) {
			w.run(time.Second)
			w.hosts["b"].crash()
			w.run(20 * time.Second)
			w.hosts["a"].powerOff()
			if w.run(20 * time.Second); !w.record.Cost.Served || w.record.Cost.LossMore {
				t.Errorf("cost %+v", w.record.Cost)
			}
		}},
		{"it is not promoted until the loss is accepted", func(t *testing.T, w *world) {
			revert(t, w, 1)
			w.mustSubmit(t, pair.ForcedFailoverRequest{AcceptLoss: true, By: "op"})
			if w.run(15 * time.Second); !w.record.Cost.Served || !w.record.Cost.LossMore {
				t.Errorf("cost %+v", w.record.Cost)
			}
			w.hosts["a"].boot()
			w.armedAgain(t)
		}},
	})
}

// TestTimelinesAreUnique cuts a host off as soon as its promotion begins, so that no other host sees its timeline.
func TestTimelinesAreUnique(t *testing.T) {
	cutAtPromotion := func(t *testing.T, w *world, host, other string) {
		t.Helper()
		for limit := w.now + time.Minute; w.hosts[host].op.Op != lease.OpPromote && w.now < limit; {
			w.run(100 * time.Microsecond)
		}
		w.cut(host, "w")
		w.run(time.Second)
		w.electLeader(0)
		w.heal(other, "w")
		w.run(20 * time.Second)
		if want := []branch{{"a", 2}, {host, 3}, {other, 4}}; !slices.Equal(w.branches, want) {
			t.Errorf("timelines %v, want %v", w.branches, want)
		}
	}
	runScenarios(t, []scenario{
		{"a restart in place", func(t *testing.T, w *world) {
			w.cut("a", "b")
			w.cut("a", "w")
			w.cut("b", "w")
			w.run(5 * time.Second)
			w.heal("a", "w")
			cutAtPromotion(t, w, "a", "b")
		}},
		{"a revert to before a promotion that made no mark", func(t *testing.T, w *world) {
			a := w.hosts["a"]
			w.setMode(t, pair.ModeManual)
			w.run(5 * time.Second)
			w.hosts["b"].powerOff()
			a.powerOff()
			revert := a.snapshotDisks()
			for promotions := 2; promotions <= 3; promotions++ {
				w.cut("a", "w") // so that it announces before it is answered
				revert()
				a.boot()
				w.run(5 * time.Second)
				w.heal("a", "w")
				for limit := w.now + time.Minute; len(w.branches) < promotions && w.now < limit; {
					w.run(100 * time.Microsecond)
				}
			}
			if want := []branch{{"a", 2}, {"a", 3}, {"a", 4}}; !slices.Equal(w.branches, want) {
				t.Errorf("timelines %v, want %v", w.branches, want)
			}
		}},
		{"a failover", func(t *testing.T, w *world) {
			w.cut("a", "b")
			w.hosts["a"].crash()
			cutAtPromotion(t, w, "b", "a")
		}},
	})
}

// TestReplicasAfterKeptOlderData: the primary is the same host, but its replicas have diverged from it.
func TestReplicasAfterKeptOlderData(t *testing.T) {
	runSiteScenarios(t, pair.Protection{}, []scenario{{"they are compared", func(t *testing.T, w *world) {
		w.revertPausedPrimary(t)
		w.acceptLoss(w.missingWrites(w.hosts["a"].db))
		w.mustSubmit(t, pair.PromoteReplicaRequest{Target: "a", AcceptLoss: true, By: "op"})
		if w.run(100 * time.Millisecond); w.hosts["c"].file.Epoch != 2 || w.hosts["c"].file.Followed != 1 {
			t.Errorf("before its rejoin, c has the file %+v", w.hosts["c"].file)
		}
		w.setMode(t, pair.ModeAutomatic)
		w.wantRecovery(t)
	}}})
}

// TestForeignPrimaryIsReplaced: replicas that have refused one primary's database try the next primary.
func TestForeignPrimaryIsReplaced(t *testing.T) {
	runSiteScenarios(t, pair.Protection{}, []scenario{{"they rejoin", func(t *testing.T, w *world) {
		c := w.hosts["c"]
		w.hosts["a"].db.system = "y"
		c.db.kill()
		w.waitFor(t, time.Minute, "c refuses", func() bool { return strings.Contains(c.report().Complaint, "another") })
		w.hosts["a"].db.system = c.db.system
		w.hosts["b"].restart()
		w.armedAgain(t)
		w.mustSubmit(t, pair.SwitchoverRequest{})
		w.wantRecovery(t)
	}}})
}

// TestReplacedHostBesideRevertedPartner: the two reopen their old epoch, until the witness dismisses the replaced host.
func TestReplacedHostBesideRevertedPartner(t *testing.T) {
	runScenarios(t, []scenario{{"it stops", func(t *testing.T, w *world) {
		a := w.hosts["a"]
		w.loseWitness()
		a.powerOff()
		a.boot()
		w.waitFor(t, time.Minute, "a opens on its partner's lease", a.db.isOpen)
		a.forgetPair()
		if w.run(time.Second); a.db.running {
			t.Error("a keeps running as a primary")
		}
	}}})
}

// TestRevertedUpgrade checks rule R27 across a major upgrade, whose positions cannot be compared with earlier marks.
func TestRevertedUpgrade(t *testing.T) {
	for _, opaque := range []bool{false, true} {
		revert := func(t *testing.T, w *world, meanwhile func()) {
			t.Helper()
			w.hosts["a"].db.opaque = opaque
			back := w.snapshotAfterBatch("a")
			w.mustSubmit(t, upgradeRequest(false))
			meanwhile()
			back()
			w.hosts["a"].boot()
			w.wantClosed(t, "a")
			w.waitFor(t, time.Minute, "the upgrade ends", func() bool { return w.record.Procedure == nil })
			w.mustSubmit(t, pair.ForcedFailoverRequest{AcceptLoss: true})
			w.run(10 * time.Second)
			if w.servedBy(t, "b", w.now-time.Second, time.Second); len(w.forgiven) > 0 {
				t.Errorf("%d writes were lost", len(w.forgiven))
			}
		}
		runScenarios(t, []scenario{
			{"during it: the older data is not converted", func(t *testing.T, w *world) {
				revert(t, w, func() { w.waitForStep(t, pair.StepConvert) })
			}},
			{"nor if it runs alone", func(t *testing.T, w *world) {
				w.hosts["a"].db.opaque = opaque
				back := w.snapshotAfterBatch("a")
				w.mustSubmit(t, upgradeRequest(false))
				w.wantOutcome(t, "", "armed")
				w.loseMirror(t)
				back()
				promotions := len(w.branches)
				w.hosts["a"].boot()
				if w.wantClosed(t, "a"); len(w.branches) > promotions {
					t.Error("the old version was promoted")
				}
			}},
			{"after it: the old version does not open", func(t *testing.T, w *world) {
				revert(t, w, func() {
					w.wantOutcome(t, "", "armed")
					w.setMode(t, pair.ModeManual)
					w.run(2 * time.Second)
				})
			}},
		})
	}
}
