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
