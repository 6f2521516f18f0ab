package cli

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/cmd/witnessctl/nodetest"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestReportListsBreakGlass(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.Say("ListPairs", &witnessv1.ListPairsResponse{AsOf: nodetest.AsOf()})
		c.Say("ListEvents", &witnessv1.ListEventsResponse{Events: []*witnessv1.Event{
			{Kind: "BREAK_GLASS", PairName: "sales", Host: "db2", Sequence: 25, At: nodetest.Ago(time.Minute)},
		}})
		c.expectGolden("report-break-glass", "report")
	})
}

func TestListsNameADuplicateHost(t *testing.T) {
	p := nodetest.Pair("sales", nodetest.Paused)
	p.Hosts[1].Duplicate = &witnessv1.DuplicateHost{Address: "10.0.0.9"}
	withHarness(t, func(c *harness) {
		c.Say("ListPairs", &witnessv1.ListPairsResponse{Pairs: []*witnessv1.Pair{p}, AsOf: nodetest.AsOf()})
		c.Say("ListCampaigns", &witnessv1.ListCampaignsResponse{})
		c.expect("pair list", exitDone, "paused", "db2: a duplicate of this host runs at 10.0.0.9")
		c.expect("host list", exitDone, "a duplicate of this host runs at 10.0.0.9")
	})
}
