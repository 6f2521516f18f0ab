package protocol

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// leaveStaleMirror cuts the mirror off from the primary, and later loses the given hosts.
func (w *world) leaveStaleMirror(t *testing.T, lost ...string) {
	t.Helper()
	w.cut("a", "b")
	w.run(10 * time.Second)
	w.powerOffHosts(lost...)
	w.run(10 * time.Second)
}

// TestRanking checks rule R29.
func TestRanking(t *testing.T) {
	force := pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a"}
	runSiteScenarios(t, pair.Protection{}, []scenario{
		{"stale mirror beside a spare: refused, and stays the mirror", func(t *testing.T, w *world) {
			w.leaveStaleMirror(t, "a")
			w.mustRefuse(t, force, pair.ReasonBetterCopy)
			w.mustSubmit(t, promotionRequest("c", "a"))
			w.run(5 * time.Second)
			w.wantRoles(t, "c", "b")
			w.wantRecovery(t)
		}},
		{"the spare returns during the forced failover: nothing is promoted", func(t *testing.T, w *world) {
			w.cut("c", "w")
			w.leaveStaleMirror(t, "a", "s", "t")
			w.mustSubmit(t, force)
			w.heal("c", "w")
			w.run(15 * time.Second)
			w.wantRoles(t, "a", "b")
			w.wantRecovery(t)
		}},
		{"an older agent reports the checkpoint of a stopped mirror: what it lacks is unknown", func(t *testing.T, w *world) {
			w.leaveStaleMirror(t, "a")
			watch := w.leader.watch
			e := &watch.Seen[1].Report.Engine
			e.History, e.Stopped, e.Position = nil, true, 1
			if c := pair.RankCopies(w.record, watch, w.witnessNow()).Find("b"); c.Behind != "" || c.Uncertain == "" {
				t.Errorf("the mirror is ranked as %+v", c)
			}
		}},
	})
	runSiteScenarios(t, pair.Protection{SiteLimit: siteLimit}, []scenario{
		{"site failover: a read replica that has more saves it, with a warning", func(t *testing.T, w *world) {
			replica, _ := w.record.Replicas.Find("t")
			replica.Spare = false
			w.mustSubmit(t, pair.CommandRequest{Body: pair.SetReplica{Replica: replica}})
			w.run(5 * time.Second)
			w.hosts["s"].db.stalled = w.now + 2*time.Second
			w.run(time.Second)
			w.loseNorth()
			if w.run(siteLimit + time.Minute); w.record.Primary != "s" || !w.hosts["t"].db.savedWrites {
				t.Errorf("primary %s; t has saved writes: %t", w.record.Primary, w.hosts["t"].db.savedWrites)
			}
		}},
		{"site failover: a spare that has more than the site standby takes over", func(t *testing.T, w *world) {
			w.hosts["s"].db.stalled = w.now + 2*time.Second
			w.run(time.Second)
			w.loseNorth()
			w.run(siteLimit)
			w.wantRoles(t, "t", "s")
			w.wantRecovery(t)
		}},
	})
}

// openOlderPrimary lets a open with older disks while the other hosts are off, and then boots one of them.
func (w *world) openOlderPrimary(t *testing.T, keeper string) {
	t.Helper()
	w.snapshotAfterBatch("a")()
	w.powerOffHosts("b", "c", "s", "t")
	w.electLeader(time.Second)
	w.run(time.Second)
	w.bootHosts("a")
	w.run(20 * time.Second)
	w.bootHosts(keeper)
	w.waitFor(t, time.Minute, keeper+" keeps its commits", func() bool { return w.hosts[keeper].report().KeepsCommits })
	w.run(2 * time.Second)
}

// TestChoicesForKeptCommits runs both ways out for a standby that does not rejoin an older primary.
func TestChoicesForKeptCommits(t *testing.T) {
	runSiteScenarios(t, pair.Protection{}, []scenario{
		{"forced failover to the mirror", func(t *testing.T, w *world) {
			w.openOlderPrimary(t, "b")
			w.mustRefuse(t, pair.ForcedFailoverRequest{AcceptLoss: true}, pair.ReasonBetterCopy)
			w.mustSubmit(t, pair.ForcedFailoverRequest{Target: "b", AcceptLoss: true})
			w.run(10 * time.Second)
			w.servedBy(t, "b", w.now-time.Second, stall)
		}},
		{"forced failover to a replica", func(t *testing.T, w *world) {
			w.openOlderPrimary(t, "c")
			w.mustSubmit(t, promotionRequest("c", "b"))
			w.run(10 * time.Second)
			w.servedBy(t, "c", w.now-time.Second, stall)
		}},
		{"reclone, even in a strict pair", func(t *testing.T, w *world) {
			w.openOlderPrimary(t, "b")
			w.acceptLoss(w.missingWrites(w.hosts["a"].db))
			w.mustSubmit(t, w.protectionRequest(pair.Protection{Strict: true}))
			w.run(time.Second)
			w.mustSubmit(t, pair.RecloneRequest{Host: "b"})
			w.waitFor(t, time.Minute, "the pair is armed", func() bool { return w.record.Armed() })
		}},
	})
}
