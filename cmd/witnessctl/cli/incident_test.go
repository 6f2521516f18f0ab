package cli

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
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

func TestScreensLeadWithTheDiagnosis(t *testing.T) {
	p := nodetest.Pair("sales", nodetest.Exposed, nodetest.Silent("db1", time.Minute))
	p.Hosts[1].Report.HearsPartner = false
	withHarness(t, func(c *harness) {
		s := nodetest.Status()
		s.Pairs = 1
		c.Say("GetStatus", s)
		c.Say("GetPair", &witnessv1.GetPairResponse{Pair: p})
		c.Say("ExplainPair", nodetest.Explained(p))
		c.Say("ListPairs", &witnessv1.ListPairsResponse{Pairs: []*witnessv1.Pair{p}, AsOf: nodetest.AsOf()})
		for _, command := range []string{"status", "pair show sales", "pair explain sales"} {
			c.expect(command, exitDone, "cannot write", "db2 was not promoted", "bring db1 back", "--to db2 --dry-run")
		}
	})
}

func TestPairScreensWithoutQuorum(t *testing.T) {
	withHarness(t, func(c *harness) {
		noLeader := nodetest.Refusal(codes.Unavailable, "NO_LEADER", "no leader is known", "")
		s := &witnessv1.GetStatusResponse{Node: "w1", Nodes: []*witnessv1.NodeStatus{
			{Id: "w1", Voter: true, Reachable: true}, {Id: "w2", Voter: true}, {Id: "w3", Voter: true},
		}}
		c.Say("GetStatus", s)
		c.Fail("ExplainPair", noLeader)
		c.Do("GetPair", func(call nodetest.Call, send func(proto.Message) error) error {
			if q, _ := call.Request.(*witnessv1.GetPairRequest); !q.GetStale() {
				return noLeader
			}
			return send(&witnessv1.GetPairResponse{Pair: nodetest.Pair("sales", nodetest.Recorded), Witness: s})
		})
		for _, command := range []string{"status", "pair show sales", "pair explain sales"} {
			c.expect(command, exitUnreached, "unknown from here", "bring w2 and w3 back", "sudo witness-agent status")
		}
	})
}
