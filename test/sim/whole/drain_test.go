package whole

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
)

// drainHosts share the mirrors of TestDrain.
const drainHosts = 5

// TestDrain drains a host with many primaries under writes, and kills the leader midway. The next leader
// continues, no pair moves twice, and undrain moves them back.
func TestDrain(t *testing.T) {
	need.Time(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.taps = false
		fillOneHost(w)
		from := w.now()
		id := w.startCampaign(&witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_DRAIN,
			Where: []string{"host=full"}})
		w.waitUntil("some pairs have moved", time.Minute, func() bool { return w.getCampaign(id).done() >= *drainFlag/3 })
		leader := w.waitForLeader()
		leader.kill()
		w.waitUntil("new leader", time.Second, func() bool { return w.currentLeader() != nil })
		w.untilEnded(id)
		leader.start()
		var gaps []time.Duration
		for name, p := range w.listPairs() {
			if p.GetPrimary() == "full" || p.GetEpoch() != 2 || p.GetRight() != witnessv1.Right_RIGHT_LEASED {
				t.Errorf("%s: primary %s, epoch %d, %v", name, p.GetPrimary(), p.GetEpoch(), p.GetRight())
			}
		}
		for _, b := range w.pairs {
			gaps = append(gaps, b.longestGap(from, w.now()))
		}
		slices.Sort(gaps)
		t.Logf("write downtime: median %v, 90 %% %v, longest %v", gaps[len(gaps)/2], gaps[len(gaps)*9/10], gaps[len(gaps)-1])
		if median := gaps[len(gaps)/2]; median > time.Second {
			t.Errorf("half of the pairs were without writes for %v or longer", median)
		}

		id = w.startCampaign(&witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_UNDRAIN,
			Where: []string{"host=full"}})
		w.untilEnded(id)
		for name, p := range w.listPairs() {
			if p.GetPrimary() != "full" || p.GetEpoch() != 3 {
				t.Errorf("after undrain %s: primary %s, epoch %d", name, p.GetPrimary(), p.GetEpoch())
			}
		}
	})
}

// fillOneHost creates pairs whose primaries are all on the host "full".
func fillOneHost(w *world) {
	w.t.Helper()
	hosts := []*host{w.newHost("full", 10*time.Hour)}
	for i := range drainHosts {
		hosts = append(hosts, w.newHost(fmt.Sprintf("h%d", i), time.Duration(20+i)*time.Hour))
	}
	w.createPairs(hosts, *drainFlag, writeInterval, func(i int) (primary, mirror int) { return 0, 1 + i%drainHosts })
}

// startCampaign starts a campaign.
func (w *world) startCampaign(o *witnessv1.CampaignOrder) string {
	w.t.Helper()
	a, err := w.admin(w.waitForLeader().id).StartCampaign(w.t.Context(), &witnessv1.StartCampaignRequest{
		Order: o, By: "test",
	})
	if err != nil {
		w.t.Fatal(err)
	}
	return a.GetCampaign().GetId()
}

// campaignStatus is the leader's view of a campaign.
type campaignStatus struct{ *witnessv1.Campaign }

func (w *world) getCampaign(id string) campaignStatus {
	n := w.currentLeader()
	if n == nil {
		return campaignStatus{}
	}
	a, err := w.admin(n.id).ListCampaigns(w.t.Context(), &witnessv1.ListCampaignsRequest{Campaign: id})
	if err != nil {
		return campaignStatus{}
	}
	return campaignStatus{a.GetCampaigns()[0]}
}

func (c campaignStatus) done() (done int) {
	for _, s := range c.GetSteps() {
		if s.GetState() == witnessv1.CampaignState_CAMPAIGN_STATE_DONE {
			done++
		}
	}
	return done
}

// untilEnded waits until a campaign has completed every step.
func (w *world) untilEnded(id string) {
	w.t.Helper()
	var c campaignStatus
	w.waitUntil("the campaign has ended", 5*time.Minute, func() bool {
		time.Sleep(100 * time.Millisecond)
		c = w.getCampaign(id)
		return c.GetOutcome() != nil
	})
	if !c.GetOutcome().GetDone() || c.done() != *drainFlag {
		w.t.Errorf("%d steps are done; %v", c.done(), c.GetOutcome())
	}
	w.logf("%v", c.GetOutcome())
}

// TestSwitchoverOutlivesItsLeader: a running switchover does not wait for a timeout when the leader is killed.
func TestSwitchoverOutlivesItsLeader(t *testing.T) {
	for _, after := range []time.Duration{0, 20 * time.Millisecond, 120 * time.Millisecond} {
		t.Run(after.String(), func(t *testing.T) {
			testScenario(t, func(p *scenarioRun) {
				leader := p.waitForLeader()
				_, err := p.admin(leader.id).Switchover(p.t.Context(), &witnessv1.SwitchoverRequest{Pair: "sales", By: "test"})
				if err != nil {
					p.t.Fatal(err)
				}
				time.Sleep(after)
				leader.kill()
				p.waitUntil("the mirror serves", 5*time.Second, func() bool { return p.db(p.b).isServing() })
				if gap := p.pairs[0].longestGap(p.from, p.now()); gap > time.Second {
					p.t.Errorf("write downtime %v", gap)
				}
			})
		})
	}
}
