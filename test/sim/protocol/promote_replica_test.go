package protocol

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func promotionRequest(target pair.HostID, off ...pair.HostID) pair.PromoteReplicaRequest {
	return pair.PromoteReplicaRequest{Target: target, AcceptLoss: true, HostsOff: off}
}

// loseNorth switches the north off, and waits until the witness has noticed.
func (w *world) loseNorth() {
	w.powerOffHosts(north...)
	w.run(4 * time.Second)
}

// forceSouth promotes s on an operator's word.
func (w *world) forceSouth(t *testing.T) {
	t.Helper()
	from := w.now
	w.mustSubmit(t, promotionRequest("s", "a", "b"))
	w.run(5 * time.Second)
	w.servedBy(t, "s", from, 5*time.Second)
}

// TestForcedPromotion checks rules R21 and R22.
func TestForcedPromotion(t *testing.T) {
	runSiteScenarios(t, pair.Protection{}, []scenario{
		{"old site boots without a link: stays closed", func(t *testing.T, w *world) {
			w.loseNorth()
			w.forceSouth(t)
			w.isolateHosts(north...)
			w.bootHosts(north...)
			w.run(20 * time.Second)
			w.wantRecovery(t)
			w.wantRoles(t, "s", "t")
		}},
		{"agent restarts without the witness: the mirror still opens it", func(t *testing.T, w *world) {
			w.loseWitness()
			w.hosts["a"].restart()
			w.run(10 * time.Second)
			w.servedBy(t, "a", w.now-5*time.Second, stall)
		}},
		{"failover recorded but unheard: both members must be named", func(t *testing.T, w *world) {
			w.isolateHosts("a")
			waitForProposal[pair.Promote](t, w)
			w.isolateHosts(north...)
			w.heal("a", "b")
			w.run(10 * time.Second)
			w.wantRoles(t, "b", "a")
			w.servedBy(t, "a", w.now-time.Second, stall)
			w.mustRefuse(t, promotionRequest("s", "b"), pair.ReasonHostOffUnconfirmed)
			w.wantRecovery(t)
		}},
		{"another replica is further: named, and rewound if passed over", func(t *testing.T, w *world) {
			w.hosts["s"].db.stalled = w.now + 5*time.Second
			w.run(5*time.Second - writing)
			w.loseNorth()
			plan := pair.PlanReplicaPromotion(w.record, w.leader.watch, "s", w.witnessNow())
			w.forceSouth(t)
			if lost := uint64(len(w.forgiven)); plan.Further != "t" || plan.Impact.Log > lost || plan.Impact.Log < lost-2 ||
				plan.Impact.Loss > 5*time.Second || plan.Impact.Loss < 3*time.Second {
				t.Errorf("planned %+v; %d writes of 5s are lost", plan, lost)
			}
			w.wantRecovery(t)
			w.wantRebuilt(t, "t", true)
		}},
		{"failover unseen by the other site: both ends are saved", func(t *testing.T, w *world) {
			w.cutBetween(north, south...)
			w.failOverPastReplicas(t)
			w.run(3 * time.Second)
			w.loseNorth()
			w.forceSouth(t)
			w.wantRecovery(t)
			w.wantRebuilt(t, "a", true)
			w.wantRebuilt(t, "b", true)
		}},
		{"witness lost with the site: restored, forced, and the old primary steps down on contact", func(t *testing.T, w *world) {
			w.loseNorth()
			w.restore(w.record, 0)
			w.run(5 * time.Second)
			for _, name := range north {
				w.mustSubmit(t, pair.WaiveEpochFileRequest{Host: pair.HostID(name)})
			}
			w.run(time.Second)
			w.forceSouth(t)
			// The old nodes form a second witness. Nothing keeps it from reopening a, so s is closed meanwhile.
			w.hosts["s"].hang[lease.OpPromote] = true
			w.powerOffHosts("t")
			w.run(5 * time.Second)
			w.hosts["s"].crash()
			w.isolateHosts(north...)
			w.hosts["a"].answered, w.asIs = true, true
			w.bootHosts(north...)
			w.waitFor(t, 10*time.Second, "a serves", w.hosts["a"].db.isOpen)
			w.heal("a", "s")
			w.waitFor(t, time.Second, "a has stopped", func() bool { return !w.hosts["a"].db.isOpen() })
		}},
		{"refused while a replica reaches the primary, or the mirror has everything", func(t *testing.T, w *world) {
			w.mustRefuse(t, promotionRequest("s", "a", "b"), pair.ReasonPrimaryHeard)
			w.cut("a", "w")
			w.run(5 * time.Second)
			w.mustRefuse(t, promotionRequest("s", "a"), pair.ReasonMirrorComplete)
			w.cut("b", "w")
			w.run(5 * time.Second)
			w.mustRefuse(t, promotionRequest("s", "a", "b"), pair.ReasonPrimaryHeard)
		}},
		{"primary has lost its data: it steps down first", func(t *testing.T, w *world) {
			w.loseMirror(t)
			w.hosts["a"].destroyData()
			w.run(4 * time.Second)
			w.mustSubmit(t, promotionRequest("c", "b"))
			w.waitFor(t, 2*time.Second, "c serves", w.hosts["c"].db.isOpen)
			w.wantRecovery(t)
		}},
		{"fencing command: must cut off both members", func(t *testing.T, w *world) {
			w.isolateHosts(north...)
			w.run(5 * time.Second)
			for _, failsOn := range []string{"a", "b", ""} {
				w.wantRoles(t, "a", "b")
				w.fences = func(h *host) bool {
					if h.name != failsOn {
						h.powerOff()
					}
					return h.name != failsOn
				}
				w.mustSubmit(t, pair.PromoteReplicaRequest{Target: "s", AcceptLoss: true, CanFence: true})
				w.run(5 * time.Second)
			}
			w.wantRoles(t, "s", "t")
			w.wantRecovery(t)
		}},
		{"members boot during the promotion, and the leader changes: they stay closed", func(t *testing.T, w *world) {
			w.loseNorth()
			w.commits, w.outlive = func() time.Duration { return 2 * time.Second }, func() bool { return true }
			w.mustSubmit(t, promotionRequest("s", "a", "b"))
			w.cutBetween(north, south...)
			w.bootHosts(north...)
			w.run(1900 * time.Millisecond)
			w.commits = nil
			w.cutBetween(north, "w")
			w.electLeader(election)
			w.run(15 * time.Second)
			w.wantRoles(t, "s", "t")
			w.wantRecovery(t)
		}},
		{"at the longest report interval", func(t *testing.T, w *world) {
			w.useLongInterval(t)
			w.loseNorth()
			w.forceSouth(t)
			w.wantRecovery(t)
		}},
	})
}
