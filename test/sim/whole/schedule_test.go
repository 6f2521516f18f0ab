package whole

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
)

// TestScheduleOutlivesItsLeader: the next leader starts a scheduled operation on time, and not before.
func TestScheduleOutlivesItsLeader(t *testing.T) {
	for _, kind := range []witnessv1.CampaignKind{
		witnessv1.CampaignKind_CAMPAIGN_KIND_SWITCHOVER, witnessv1.CampaignKind_CAMPAIGN_KIND_RESTART,
	} {
		t.Run(kind.String(), func(t *testing.T) {
			testScenario(t, func(p *scenarioRun) {
				leader, at := p.waitForLeader(), time.Now().Add(20*time.Second)
				a, err := p.admin(leader.id).StartCampaign(p.t.Context(), &witnessv1.StartCampaignRequest{
					By: "test", Scheduled: &witnessv1.ScheduledOrder{
						Order: &witnessv1.CampaignOrder{Kind: kind, Pairs: []string{"sales"}}, At: timestamppb.New(at),
					},
				})
				if err != nil {
					p.t.Fatal(err)
				}
				leader.kill()
				time.Sleep(time.Until(at) - time.Second)
				leader.start()
				id := a.GetCampaign().GetId()
				early, err := p.admin(p.waitForLeader().id).GetPair(p.t.Context(), &witnessv1.GetPairRequest{Pair: "sales"})
				if err != nil || early.GetPair().GetPrimary() != "a" || early.GetPair().GetScheduled().GetId() != id {
					p.t.Fatalf("a second before the start: %v, %v", early, err)
				}
				time.Sleep(15 * time.Second)
				if o := p.getCampaign(id).GetOutcome(); !o.GetDone() || p.armedRecord("sales").GetPrimary() != "b" {
					p.t.Errorf("the pair is not armed on b: %v", o)
				}
			})
		})
	}
}

// TestFailback: after a failover, the primary returns to the preferred host once that has proved stable.
func TestFailback(t *testing.T) {
	need.Time(t)
	testScenario(t, func(p *scenarioRun) {
		opens := time.Now().UTC().Add(2 * time.Minute) // after the failover
		window := "daily " + opens.Format("15:04-") + opens.Add(time.Hour).Format("15:04")
		_, err := p.admin(p.waitForLeader().id).SetPolicy(p.t.Context(), &witnessv1.SetPolicyRequest{
			Pair: "sales", By: "test", Policy: &witnessv1.Policy{PreferredPrimary: new("a"), FailbackWindow: &window},
		})
		if err != nil {
			p.t.Fatal(err)
		}
		p.a.losePower()
		time.Sleep(3 * leaseDuration)
		p.a.boot()
		for _, want := range []string{"b", "a"} {
			time.Sleep(3 * time.Minute)
			if got := p.armedRecord("sales").GetPrimary(); got != want {
				p.t.Fatalf("armed on %q, want %s", got, want)
			}
		}
	})
}
