package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/cmd/witnessctl/nodetest"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestOlderThanThePair(t *testing.T) {
	olderMirror := func(p *witnessv1.Pair) {
		r := p.GetHosts()[1].GetReport()
		r.LacksMark, r.HearsPartner, r.Engine.Following = true, false, false
		nodetest.Silent("db1", time.Minute)(p)
	}
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales", nodetest.OlderPrimary))
		c.expectGolden("show-older-primary", "pair show sales")
		c.Say("ExplainPair", &witnessv1.ExplainPairResponse{Pair: nodetest.Pair("sales", nodetest.OlderPrimary)})
		c.expect("pair explain sales", exitDone, "db1 is older than the pair", "--to db1 --force --epoch 7 --accept-loss")

		c.setPair(nodetest.Pair("sales", nodetest.Exposed, func(p *witnessv1.Pair) { p.Hosts[1].Report.KeepsCommits = true }))
		c.expect("pair show sales", exitDone, "db1 is older than the pair", "--to db2 --force", "pair reclone sales db2")

		c.setPair(nodetest.Pair("sales", nodetest.Exposed, olderMirror, func(p *witnessv1.Pair) {
			p.Right = witnessv1.Right_RIGHT_LEASED
		}))
		c.expect("pair show sales", exitDone, "db2 is older than the pair", "--to db2 --force")
		c.setPair(nodetest.Pair("sales", nodetest.Exposed, olderMirror))
		if c.expect("pair show sales", exitDone); strings.Contains(c.allOutput(), "older than") {
			t.Errorf("the mirror of an exposed pair may lag, but:\n%s", c.allOutput())
		}
	})
}

func TestFailoverToANamedMember(t *testing.T) {
	const command = "pair failover sales --force --epoch 7 --accept-loss --no-wait "
	withHarness(t, func(c *harness) {
		c.requireHostOff()
		c.expect(command+"--to db2 --host-off db1", exitDone)
		c.expectRequest("ForceFailover", &witnessv1.ForceFailoverRequest{
			Pair: salesID, Target: "db2", ExpectedEpoch: 7, AcceptLoss: true, HostOff: "db1", By: "ann@desk",
		})

		c.setPair(nodetest.Pair("sales", nodetest.OlderPrimary))
		c.Say("PromoteReplica", &witnessv1.PromoteReplicaResponse{Pair: nodetest.Pair("sales")})
		c.expect(command+"--to db1", exitDone, "lacks commits (48.0 kB) that db2 has")
		c.expectCalls("ForceFailover", 1)
		c.expectRequest("PromoteReplica", &witnessv1.PromoteReplicaRequest{
			Pair: salesID, Target: "db1", ExpectedEpoch: 7, AcceptLoss: true, By: "ann@desk",
		})
	})
}
