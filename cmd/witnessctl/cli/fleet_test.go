package cli

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// drainOf returns a drain of db7 with a step in each of these states.
func drainOf(states ...witnessv1.CampaignState) *witnessv1.Campaign {
	c := &witnessv1.Campaign{Id: "drain-k3x", Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_DRAIN, Title: "drain of db7",
		Hosts: []string{"db7"}, AtOnce: 4, By: "ann"}
	for i, s := range states {
		c.Steps = append(c.Steps, &witnessv1.CampaignStep{Pair: "pair" + string(rune('a'+i)), Host: "db7", State: s})
	}
	return c
}

func TestHostDrain(t *testing.T) {
	const waiting, begun, done, left = witnessv1.CampaignState_CAMPAIGN_STATE_WAITING,
		witnessv1.CampaignState_CAMPAIGN_STATE_BEGUN, witnessv1.CampaignState_CAMPAIGN_STATE_DONE,
		witnessv1.CampaignState_CAMPAIGN_STATE_LEFT
	withHarness(t, func(c *harness) {
		c.expect("host drain", exitUsage, "host drain needs HOST or PLACE")
		plan := drainOf(waiting, left)
		plan.Id, plan.Steps[1].Detail, plan.Steps[1].Reason = "", "db8 is silent", "MIRROR_SILENT"
		c.Say("ExplainCampaign", &witnessv1.ExplainCampaignResponse{Campaign: plan})
		c.expect("host drain db7 --dry-run", exitRefused, "1 can start now, 1 cannot", "pairb", "db8 is silent")

		end := drainOf(done, done)
		end.Outcome = &witnessv1.CampaignOutcome{Done: true, Detail: "no primary is left; moved away: 2 pairs"}
		c.Say("StartCampaign", &witnessv1.StartCampaignResponse{Campaign: drainOf(waiting, waiting)})
		c.Say("WatchCampaign", &witnessv1.WatchCampaignResponse{Campaign: drainOf(done, begun)},
			&witnessv1.WatchCampaignResponse{Campaign: end})
		moved := &witnessv1.Pair{Name: "paira", Primary: "db8", Mirror: "db7",
			Hosts:   []*witnessv1.HostState{{Host: "db8", Report: &witnessv1.PairReport{MirrorOptional: true, ReadsMirrorDrained: true}}},
			Drained: []*witnessv1.HostDrain{{Host: "db7", CommitsReleasedUntil: nodetest.AsOf().GetAt()}}}
		c.Say("ListPairs", &witnessv1.ListPairsResponse{Pairs: []*witnessv1.Pair{moved}, AsOf: nodetest.AsOf()})
		lost := &witnessv1.ListPredictionsResponse{VotersLeft: 3, VotersNeeded: 2,
			Pairs: []*witnessv1.Prediction{{Pair: "paira", Fate: witnessv1.Fate_FATE_SERVES}}}
		c.Say("ListPredictions", lost)
		c.expectGolden("host-drain", "host drain db7 site=north --release-commits")
		order := c.lastRequest("StartCampaign").(*witnessv1.StartCampaignRequest).GetOrder()
		if got := order.GetWhere(); len(got) != 2 || got[0] != "host=db7" || got[1] != "site=north" || !order.GetReleaseCommits() {
			t.Errorf("asked for %v", order)
		}

		// A plain drain ends the release, although the primary has not reported that yet.
		moved.Drained[0].CommitsReleasedUntil = nil
		c.Say("ListPairs", &witnessv1.ListPairsResponse{Pairs: []*witnessv1.Pair{moved}, AsOf: nodetest.AsOf()})
		c.expectGolden("host-drain-synchronous", "host drain db7")

		// A finished drain is safe only if the current prediction agrees.
		lost.VotersLeft = 1
		c.Say("ListPredictions", lost)
		c.expect("host drain db7", exitNotDone, "do NOT reboot db7", "lose its quorum")
		lost.VotersLeft, lost.Pairs[0].Fate, lost.Pairs[0].Detail = 3, witnessv1.Fate_FATE_UNKNOWN, "db8 is silent"
		c.Say("ListPredictions", lost)
		c.expect("host drain db7", exitNotDone, "do NOT reboot db7", "paira may stop serving (db8 is silent)")
		c.expect("fleet wait drain-k3x", exitNotDone, "do NOT reboot db7")
		if q := c.lastRequest("ListPredictions").(*witnessv1.ListPredictionsRequest); q.GetLost()[0] != "campaign=drain-k3x" {
			t.Errorf("%v omits the nodes in a drained place", q)
		}

		// What counts is where primaries are now, and not what the campaign did.
		moved.Primary, moved.Mirror = "db7", "db8"
		c.Say("ListPairs", &witnessv1.ListPairsResponse{Pairs: []*witnessv1.Pair{moved}, AsOf: nodetest.AsOf()})
		c.expect("host drain db7", exitNotDone, "do NOT reboot db7")
		moved.Drained = []*witnessv1.HostDrain{{Host: "db7"}}
		end.Steps[1].State, end.Steps[1].Detail = left, "db8 is silent"
		end.Outcome = &witnessv1.CampaignOutcome{Reason: "PAIRS_NOT_READY", Detail: "pairb cannot be moved now"}
		c.Say("ListPairs", &witnessv1.ListPairsResponse{Pairs: []*witnessv1.Pair{moved}, AsOf: nodetest.AsOf()})
		c.Say("WatchCampaign", &witnessv1.WatchCampaignResponse{Campaign: end})
		c.expectGolden("host-drain-not-done", "host drain db7")
		c.expect("host drain db7", exitNotDone, "do NOT reboot db7", "pairb cannot be moved now", "db8 is silent")
	})
}

// TestHostList checks that unreachable and unpaired hosts are listed.
func TestHostList(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.Say("ListCampaigns", &witnessv1.ListCampaignsResponse{})
		c.Say("ListPairs", &witnessv1.ListPairsResponse{AsOf: nodetest.AsOf()})
		c.expect("host list", exitDone, "no hosts")
		c.Say("ListCampaigns", &witnessv1.ListCampaignsResponse{Free: []string{"db9"},
			Drained: []*witnessv1.HostDrain{{Host: "db1", By: "ann", Reason: "new kernel"}}})
		c.expect("host list", exitDone, "db9", "in no pair", "db1")
		c.Say("ListPairs", &witnessv1.ListPairsResponse{AsOf: nodetest.AsOf(), Pairs: []*witnessv1.Pair{
			nodetest.Pair("sales", nodetest.Silent("db1", 12*time.Second)), nodetest.Pair("stock", nodetest.At("db2", "db3", 0)),
		}})
		c.expectGolden("host-list", "host list")
	})
}

func TestFleet(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.Say("ListPairs", &witnessv1.ListPairsResponse{AsOf: nodetest.AsOf(), Pairs: []*witnessv1.Pair{
			{Id: "id-1", Name: "pay-one"}, {Id: "id-2", Name: "pay-two"}, {Id: "id-3", Name: "shop"}}})
		c.Say("StartCampaign", &witnessv1.StartCampaignResponse{Campaign: drainOf()})
		c.expect("fleet restart pay-* --wait=false --at-once 2", exitDone, "witnessctl fleet wait drain-k3x")
		order := c.lastRequest("StartCampaign").(*witnessv1.StartCampaignRequest).GetOrder()
		if len(order.GetPairs()) != 0 || len(order.GetSelector().GetPatterns()) != 1 || order.GetAtOnce() != 2 {
			t.Errorf("ordered %v", order)
		}
		c.Fail("StartCampaign", nodetest.Refusal(codes.InvalidArgument, "BAD_REQUEST", "the order is refused", ""))
		c.expect("fleet restart pay-*", exitRefused, "the order is refused")
		c.expect("fleet restart pay-* --pending", exitUsage, "no pair matches")
		c.expect("fleet restart crm", exitUsage, "no pair matches")
		c.Fail("StopCampaign", nodetest.Refusal(codes.NotFound, "NO_SUCH_CAMPAIGN", "there is no campaign x",
			"see witnessctl fleet list"))
		c.expect("fleet stop x", exitRefused, "there is no campaign x", "witnessctl fleet list")
	})
}

func TestUpdateIsPendingRestart(t *testing.T) {
	for _, c := range []struct {
		engine, code string
		want         bool
	}{{"mariadb", "restart_pending", true}, {"mariadb", "check_failed", false}, {"sqlserver-ag", "restart_pending", false}} {
		p := nodetest.Pair("sales")
		p.GetHosts()[1].GetReport().GetEngine().Warnings = []*witnessv1.Warning{{Code: c.code}}
		p.GetMembers()[1].Engine = c.engine
		if waitsForRestart(p) != c.want {
			t.Errorf("%+v: got the opposite", c)
		}
	}
}

func TestChangesNameDrainsAndSchedules(t *testing.T) {
	withHarness(t, func(c *harness) {
		p := nodetest.Pair("sales")
		p.Drained, p.Scheduled, p.Policy.Strict = []*witnessv1.HostDrain{{Host: p.GetMirror()}}, drainOf(), new(true)
		c.Say("SetPolicy", &witnessv1.SetPolicyResponse{Pair: p})
		c.expect("pair set sales --strict", exitDone, "it is not safe to switch it off")
		c.setPair(p)
		c.Say("CancelOperation", &witnessv1.CancelOperationResponse{Pair: p})
		c.expect("pair cancel sales", exitDone, "witnessctl fleet stop drain-k3x")
	})
}
