package protocol

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestReplicasCostNoTime checks invariant I3: a fault causes the same downtime with a broken replica as without any.
func TestReplicasCostNoTime(t *testing.T) {
	faults := map[string]func(*world){
		"crash":        func(w *world) { w.hosts["a"].crash() },
		"primary lost": func(w *world) { w.hosts["a"].powerOff() },
		"mirror lost":  func(w *world) { w.hosts["b"].powerOff() },
		"switchover":   func(w *world) { w.submitRequest(pair.SwitchoverRequest{}) },
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			const from = 30 * time.Second
			with, without := sitesWorld(t, "c", "s", "t"), sitesWorld(t)
			with.hosts["c"].db.hung, with.hosts["s"].db.stalled, with.hosts["t"].slow = true, time.Hour, 1000
			with.hosts["c"].freeze()
			with.hosts["t"].destroyData()
			for _, w := range []*world{with, without} {
				w.run(from - w.now)
				for _, h := range w.parts { // the same phase in both worlds
					h.sendHeartbeat()
					h.beatPartners()
				}
				fault(w)
				w.run(15 * time.Second)
			}
			if got, want := with.longestGap(from), without.longestGap(from); got > want+tick || want < stall {
				t.Errorf("no writes for %v; without replicas, for %v", got, want)
			}
			if got, want := with.summary(), without.summary(); got != want {
				t.Errorf("%s, want %s", got, want)
			}
		})
	}
}

// failOverPastReplicas loses a after its replicas have received commits that wait for b.
func (w *world) failOverPastReplicas(t *testing.T) {
	t.Helper()
	w.cut("a", "b")
	w.run(time.Second)
	w.hosts["a"].powerOff()
	w.heal("a", "b")
	w.waitFor(t, 5*time.Second, "b serves", w.hosts["b"].db.isOpen)
}

func (h *host) reportsFollowing() bool { return h.state.Status(h.now()).Following }

// TestReplica checks rule R19.
func TestReplica(t *testing.T) {
	runSiteScenarios(t, pair.Protection{}, []scenario{
		{"away during a failover: follows without a clone", func(t *testing.T, w *world) {
			w.powerOffHosts("c")
			w.run(5 * time.Second)
			w.powerOffHosts("a")
			w.run(10 * time.Second)
			w.wantRecovery(t)
			w.wantRoles(t, "b", "a")
			w.wantRebuilt(t, "c", false)
		}},
		{"ahead of the new primary: saves its commits and is rewound", func(t *testing.T, w *world) {
			w.failOverPastReplicas(t)
			if w.hosts["c"].reportsFollowing() {
				t.Error("c offers rows that the failover has taken back")
			}
			w.wantRecovery(t)
			w.wantRebuilt(t, "c", true)
		}},
		{"ahead of a reverted primary: it is compared again in the same epoch", func(t *testing.T, w *world) {
			w.mustSubmit(t, w.protectionRequest(pair.Protection{Strict: true}))
			w.run(5 * time.Second)
			w.powerOffHosts("b")
			w.run(5 * time.Second)
			w.snapshotAfterBatch("a")()
			w.bootHosts("a")
			w.waitFor(t, time.Minute, "c notices", func() bool { return w.hosts["c"].report().KeepsCommits })
		}},
		{"diverged but streaming: no spare before it was compared", func(t *testing.T, w *world) {
			c := w.hosts["c"]
			c.freeze()
			w.isolateHosts("s", "t")
			w.failOverPastReplicas(t)
			w.bootHosts("a")
			w.run(5 * time.Second)
			w.armedAgain(t)
			w.mustSubmit(t, pair.SwitchoverRequest{})
			w.armedAgain(t)
			w.mustSubmit(t, w.protectionRequest(pair.Protection{SpareAfter: spareAfter}))
			w.powerOffHosts("b")
			c.queued, c.slow = nil, 200 // the comparison begins after 30 s
			c.thaw()
			w.run(2 * spareAfter)
			if !c.db.observeState().Following || c.reportsFollowing() {
				t.Errorf("streams: %t; counts as replicating: %t", c.db.observeState().Following, c.reportsFollowing())
			}
			w.wantRoles(t, "a", "b")
			w.wantRecovery(t)
			w.wantRebuilt(t, "c", true)
		}},
		{"cut from the witness: learns the epoch from the new primary", func(t *testing.T, w *world) {
			w.cut("c", "w")
			w.powerOffHosts("a")
			w.run(7 * time.Second)
			if c := w.hosts["c"]; c.db.upstream != "b" || !c.reportsFollowing() {
				t.Errorf("c replicates from %s: %t", c.db.upstream, c.reportsFollowing())
			}
		}},
		{"keeps no isolated primary alive", func(t *testing.T, w *world) {
			from := w.now
			w.isolateHosts("a", "c")
			w.run(10 * time.Second)
			w.servedBy(t, "b", from, 3500*time.Millisecond)
			w.wantRecovery(t)
		}},
		{"removed and added again: no commit waits", func(t *testing.T, w *world) {
			from := w.now
			for _, h := range []pair.HostID{"c", "s", "t"} {
				w.mustSubmit(t, pair.CommandRequest{Body: pair.RemoveReplica{Host: h}})
			}
			if w.run(2 * time.Second); w.hosts["c"].known || w.hosts["a"].file.Hosts != nil {
				t.Error("the hosts remember the replicas")
			}
			w.mustSubmit(t, w.replicaRequest("c", false, 0))
			w.wantRecovery(t)
			w.wantSteady(t, from, 1)
		}},
		{"delayed: follows every primary and is never promoted", func(t *testing.T, w *world) {
			w.mustSubmit(t, w.replicaRequest("c", false, time.Hour))
			w.mustSubmit(t, pair.SwitchoverRequest{})
			w.wantRecovery(t)
			w.mustRefuse(t, pair.ExchangeRequest{Host: "c"}, pair.ReasonNotPromotable)
			w.powerOffHosts("a", "b")
			w.run(5 * time.Second)
			w.mustRefuse(t, pair.PromoteReplicaRequest{Target: "c"}, pair.ReasonNotPromotable)
			w.mustSubmit(t, w.replicaRequest("c", true, 0))
			w.wantRecovery(t)
		}},
		{"lost during an exchange: the exchange ends as soon as that is known", func(t *testing.T, w *world) {
			w.mustSubmit(t, pair.ExchangeRequest{Host: "c"})
			w.powerOffHosts("c")
			w.electLeader(0)
			w.waitFor(t, w.record.Policy.Lease*3/2, "it ends", func() bool { return w.record.Procedure == nil })
			w.wantRoles(t, "a", "b")
		}},
		{"cloned machine: the copy is fenced, and the original stays a spare", func(t *testing.T, w *world) {
			clone := w.hosts["c"].bootClone().parts[0]
			if w.runUntil(10*time.Second, func() bool { return clone.db.running }) || !clone.isFencedCopy() {
				t.Error("the copy is not fenced")
			}
			w.mustSubmit(t, pair.ExchangeRequest{Host: "c"})
			w.wantRecovery(t)
			w.wantRoles(t, "a", "c")
		}},
		{"cloned machine without a witness: the copy does not replicate", func(t *testing.T, w *world) {
			w.cut("c'", "w")
			clone := w.hosts["c"].bootClone().parts[0]
			w.run(5 * time.Second)
			w.mustSubmit(t, pair.ExchangeRequest{Host: "c"})
			if w.runUntil(10*time.Second, func() bool { return clone.db.running }) {
				t.Error("the copy has started its database")
			}
			w.wantRecovery(t)
		}},
		{"epoch file lost: compared again, without a clone", func(t *testing.T, w *world) {
			w.hosts["c"].loseFile()
			w.hosts["c"].restart()
			w.wantRecovery(t)
			w.wantRebuilt(t, "c", false)
		}},
		{"break glass: refused on a replica, and readers follow the new primary", func(t *testing.T, w *world) {
			w.mustSubmit(t, w.replicaRequest("c", false, 0))
			w.run(time.Second)
			w.loseWitness()
			w.powerOffHosts("a", "s", "t")
			w.run(5 * time.Second)
			w.hosts["c"].step(lease.Override{})
			w.wantNoWrites(t, 10*time.Second)
			w.hosts["b"].step(lease.Override{})
			w.waitFor(t, 10*time.Second, "c replicates", w.hosts["c"].reportsFollowing)
			w.electLeader(0)
			w.run(5 * time.Second)
			w.wantRecovery(t)
			w.wantRoles(t, "b", "a")
		}},
	})
}

// TestOldBreakGlassBlocksNoFailover boots a replaced host, whose break glass the witness never saw, after a fault of
// the primary.
func TestOldBreakGlassBlocksNoFailover(t *testing.T) {
	for name, c := range map[string]struct {
		fault   func(*world)
		primary pair.HostID
	}{
		"none":                            {func(*world) {}, "a"},
		"primary just lost":               {func(w *world) { w.powerOffHosts("a") }, "c"},
		"failover almost due":             {func(w *world) { w.powerOffHosts("a"); w.run(2 * time.Second) }, "c"},
		"primary reaches only its mirror": {func(w *world) { w.cut("a", "w"); w.cut("a", "b") }, "a"},
	} {
		t.Run(name, func(t *testing.T) {
			w := sitesWorld(t, "c")
			w.powerOffHosts("b")
			f := &w.hosts["b"].file // as if it had failed right after its break glass began
			f.Epoch, f.Primary, f.Mirror, f.Override = f.Epoch+1_000_000, "b", "a", true
			w.hosts["b"].slow = 1000 // its database stays closed, so the invariants apply
			w.mustSubmit(t, w.protectionRequest(pair.Protection{SpareAfter: spareAfter}))
			w.run(2 * spareAfter)
			w.armedAgain(t)
			c.fault(w)
			w.bootHosts("b")
			w.run(8 * time.Second)
			if r := w.record; r.Primary != c.primary || r.Epoch < 1_000_000 {
				t.Fatalf("%s, want primary %s", w.summary(), c.primary)
			}
			w.powerOffHosts("b") // ends its slow operation
			w.wantRecovery(t)
		})
	}
}
