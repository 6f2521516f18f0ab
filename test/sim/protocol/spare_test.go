package protocol

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func (w *world) waitForMirror(t *testing.T, host pair.HostID) {
	t.Helper()
	w.waitFor(t, spareAfter+10*time.Second, string(host)+" is the mirror", func() bool { return w.record.Mirror == host })
}

// waitForProposal runs until the leader has proposed a command of type T, which is not applied yet.
func waitForProposal[T pair.Body](t *testing.T, w *world) {
	t.Helper()
	for end := w.now + time.Minute; w.now < end; w.run(time.Millisecond) {
		if w.proposed != nil {
			if _, ok := w.proposed.Command.Body.(T); ok {
				return
			}
		}
	}
	t.Fatalf("%T was not proposed", *new(T))
}

// failOverToSpare loses a and, once c has replaced it, b.
func (w *world) failOverToSpare(t *testing.T) {
	t.Helper()
	w.powerOffHosts("a")
	w.waitForMirror(t, "c")
	w.armedAgain(t)
	from := w.now
	w.powerOffHosts("b")
	w.run(5 * time.Second)
	w.servedBy(t, "c", from, 3500*time.Millisecond)
}

// TestSpare checks the automatic part of rule R20.
func TestSpare(t *testing.T) {
	replaceLostMirror := func(t *testing.T, w *world) {
		t.Helper()
		from := w.now
		w.powerOffHosts("b")
		w.waitForMirror(t, "c")
		w.waitFor(t, 3*time.Second, "the pair is armed", w.isSettled)
		if took := w.now - from; took < spareAfter || took > spareAfter+5*time.Second {
			t.Errorf("armed again after %v", took)
		}
		w.wantSteady(t, from+3*time.Second, 2)
		w.wantRebuilt(t, "c", false)
	}
	runSiteScenarios(t, pair.Protection{SpareAfter: spareAfter}, []scenario{
		{"mirror lost: replaced without a clone or another pause", replaceLostMirror},
		{"mirror lost at the longest report interval", func(t *testing.T, w *world) {
			w.useLongInterval(t)
			w.hosts["b"].sendHeartbeat()
			replaceLostMirror(t, w)
		}},
		{"mirror lost long after its link to the witness: the wait starts then", func(t *testing.T, w *world) {
			w.cut("b", "w")
			w.run(2 * spareAfter)
			replaceLostMirror(t, w)
		}},
		{"both members lost in turn: the spare has every commit", func(t *testing.T, w *world) {
			w.failOverToSpare(t)
			w.wantRecovery(t)
		}},
		{"mirror returns while the exchange is being committed", func(t *testing.T, w *world) {
			w.cut("a", "b")
			w.run(5 * time.Second)
			w.commits = func() time.Duration { return 1500 * time.Millisecond }
			waitForProposal[pair.ExchangeMirror](t, w)
			w.commits = nil
			w.heal("a", "b")
			w.waitFor(t, 1400*time.Millisecond, "a asks to arm", func() bool {
				return w.hosts["a"].report().Request == protocol.RequestArm
			})
			w.wantRecovery(t)
			w.wantRoles(t, "a", "c")
		}},
		{"primary cut from the witness at the exchange: keeps its sole right", func(t *testing.T, w *world) {
			w.powerOffHosts("b")
			waitForProposal[pair.ExchangeMirror](t, w)
			from := w.now
			w.cut("a", "w")
			w.bootHosts("b")
			w.run(20 * time.Second)
			w.wantSteady(t, from, 2)
			w.wantRecovery(t)
		}},
		{"primary lost before the pair is armed: no failover", func(t *testing.T, w *world) {
			w.powerOffHosts("b")
			w.waitForMirror(t, "c")
			w.hosts["c"].db.stalled = time.Hour
			w.run(2 * time.Second)
			w.powerOffHosts("a")
			w.wantNoWrites(t, 20*time.Second)
			w.mustRefuse(t, pair.ForcedFailoverRequest{Target: "c", HostOff: "a"}, pair.ReasonLossNotAccepted)
			w.mustSubmit(t, pair.ForcedFailoverRequest{Target: "c", HostOff: "a", AcceptLoss: true})
			w.waitFor(t, 10*time.Second, "c serves", w.hosts["c"].db.isOpen)
			if cost := w.record.Cost; cost.Log == 0 || cost.Log > uint64(len(w.forgiven)) {
				t.Errorf("stated %+v; %d writes are lost", cost.Impact, len(w.forgiven))
			}
			w.wantRecovery(t)
		}},
		{"former mirror returns unaware: its acknowledgments do not count", func(t *testing.T, w *world) {
			w.hosts["b"].freeze()
			w.cut("a", "b")
			w.waitForMirror(t, "c")
			w.armedAgain(t)
			w.heal("a", "b")
			w.cut("a", "c")
			w.wantNoWrites(t, time.Second)
			w.powerOffHosts("a")
			w.waitFor(t, 5*time.Second, "c serves", w.hosts["c"].db.isOpen)
			w.wantRecovery(t)
		}},
		{"mirrors fail in turn: one exchange in each wait, and none while paused", func(t *testing.T, w *world) {
			for _, turn := range [][2]string{{"b", "c"}, {"c", "b"}, {"b", "c"}} {
				from := w.now
				w.powerOffHosts(turn[0])
				w.bootHosts(turn[1])
				if w.run(3 * time.Second); turn[0] == "b" {
					w.electLeader(election)
				}
				if w.waitForMirror(t, pair.HostID(turn[1])); w.now-from < spareAfter-tick {
					t.Errorf("exchanged after %v", w.now-from)
				}
			}
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			w.powerOffHosts("c")
			w.bootHosts("b")
			w.run(3 * spareAfter)
			w.wantRoles(t, "a", "c")
		}},
		{"only spares in another site, and a reader: no exchange", func(t *testing.T, w *world) {
			w.mustSubmit(t, w.replicaRequest("c", false, 0))
			w.powerOffHosts("b")
			w.run(3 * spareAfter)
			w.wantRoles(t, "a", "b")
		}},
	})
}

// TestExchange checks an operator's part of rule R20.
func TestExchange(t *testing.T) {
	runSiteScenarios(t, pair.Protection{SiteLimit: siteLimit}, []scenario{
		{"under load: the primary serves throughout", func(t *testing.T, w *world) {
			from := w.now
			w.mustSubmit(t, pair.ExchangeRequest{Host: "c"})
			if w.runUntil(5*time.Second, func() bool { return !w.hosts["a"].report().Serving }) {
				t.Error("a stopped serving")
			}
			w.wantRecovery(t)
			w.wantRoles(t, "a", "c")
			w.wantSteady(t, from, 2)
		}},
		{"site switch and back: nothing lost, no clone", func(t *testing.T, w *world) {
			from := w.now
			for _, to := range [][2]pair.HostID{{"s", "t"}, {"a", "b"}} {
				for _, req := range []pair.AdminRequest{
					pair.ExchangeRequest{Host: to[0]}, pair.SwitchoverRequest{}, pair.ExchangeRequest{Host: to[1]},
				} {
					w.mustSubmit(t, req)
					w.wantRecovery(t)
				}
				w.wantRoles(t, to[0], to[1])
			}
			for name := range w.hosts {
				w.wantRebuilt(t, name, false)
			}
			if gap := w.longestGap(from); gap > time.Second {
				t.Errorf("no writes for %v", gap)
			}
		}},
		{"primary lost at the start: fails over as usual", func(t *testing.T, w *world) {
			from := w.now
			w.powerOffHosts("a")
			w.mustSubmit(t, pair.ExchangeRequest{Host: "c"})
			w.run(5 * time.Second)
			w.servedBy(t, "b", from, 3500*time.Millisecond)
		}},
		{"replica lost at the start: armed again with the same mirror", func(t *testing.T, w *world) {
			w.powerOffHosts("c")
			w.mustSubmit(t, pair.ExchangeRequest{Host: "c"})
			w.armedAgain(t)
			w.wantRoles(t, "a", "b")
		}},
		{"primary does not learn that it is exposed: its mirror stays", func(t *testing.T, w *world) {
			from := w.now
			w.mustSubmit(t, pair.ExchangeRequest{Host: "c"})
			waitForProposal[pair.Expose](t, w)
			w.oneWay("w", "a")
			w.run(10 * time.Second)
			w.wantSteady(t, from, 1)
		}},
	})
}

// TestRestoredWithReplicas checks rule R25 with a backup that does not list the host which has become the primary.
func TestRestoredWithReplicas(t *testing.T) {
	w := sitesWorld(t)
	backup := w.record
	w.mustSubmit(t, w.replicaRequest("c", true, 0))
	w.mustSubmit(t, w.protectionRequest(pair.Protection{SpareAfter: spareAfter}))
	w.wantRecovery(t)
	w.failOverToSpare(t)
	from := w.now
	w.isolateHosts("c")
	w.restore(backup, w.term)
	w.bootHosts("a", "b")
	if w.run(20 * time.Second); w.record.Stage != pair.StageRestored {
		t.Errorf("adopted without c: %s", w.summary())
	}
	w.wantRecovery(t)
	w.wantRoles(t, "c", "b")
	w.wantSteady(t, from, w.record.Epoch)
}

// TestRestoredWithoutMembers promotes a replica that the backup does not list.
func TestRestoredWithoutMembers(t *testing.T) {
	w := sitesWorld(t)
	backup := w.record
	w.mustSubmit(t, w.replicaRequest("s", true, 0))
	w.mustSubmit(t, pair.SwitchoverRequest{})
	w.wantRecovery(t)
	w.restore(backup, w.term)
	w.run(time.Second)
	w.loseNorth()
	w.forceSouth(t)
	w.wantRecovery(t)
}
