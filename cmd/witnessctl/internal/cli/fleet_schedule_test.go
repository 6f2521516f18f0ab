package cli

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/witnessd/witnessd/cmd/witnessctl/nodetest"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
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
