package cli

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// TestSchedule: --at sends the order only in the field that an earlier release cannot mistake for "now".
func TestSchedule(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales"))
		at := timestamppb.New(time.Date(2027, 1, 9, 1, 0, 0, 0, time.UTC))
		c.Say("StartCampaign", &witnessv1.StartCampaignResponse{Campaign: &witnessv1.Campaign{Id: "x", At: at}})
		for verb, order := range map[string]*witnessv1.CampaignOrder{
			"switchover": {Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_SWITCHOVER, To: "host=db2", AtOnce: 1},
			"restart":    {Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_RESTART},
		} {
			order.Pairs = []string{salesID}
			c.expect("pair "+verb+" sales --at 2027-01-09T02:00+01:00", exitDone, "Sat 2027-01-09 01:00:00 UTC")
			c.expectRequest("StartCampaign", &witnessv1.StartCampaignRequest{
				Scheduled: &witnessv1.ScheduledOrder{Order: order, At: at}, By: "ann@desk",
			})
		}
		c.expect("pair switchover sales --at tonight", exitUsage, "use a form such as")
		c.expect("pair switchover sales --at 02:00 --dry-run", exitUsage, "dry-run")
	})
}

// A delay counts from the witness's time if this machine's differs, unless the leader's clock is the wrong one.
func TestScheduleByWitnessClock(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales"))
		c.Say("StartCampaign", &witnessv1.StartCampaignResponse{Campaign: &witnessv1.Campaign{Id: "x"}})
		for code, usesWitness := range map[string]bool{"link": true, "clock": false} {
			now := time.Now()
			there := now.Add(-5 * time.Hour)
			c.Say("GetStatus", &witnessv1.GetStatusResponse{Node: "n1", Leader: "n1", At: timestamppb.New(there),
				Nodes: []*witnessv1.NodeStatus{{Id: "n1", Problems: []*witnessv1.NodeProblem{{Code: code}}}}})
			if usesWitness {
				now = there
			}
			c.expect("pair restart sales --at +2h", exitDone, "")
			c.expectRequest("StartCampaign", &witnessv1.StartCampaignRequest{By: "ann@desk", Scheduled: &witnessv1.ScheduledOrder{
				Order: &witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_RESTART, Pairs: []string{salesID}},
				At:    timestamppb.New(now.Add(2 * time.Hour)),
			}})
		}
	})
}
