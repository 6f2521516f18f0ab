package cli

import (
	"strings"
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// mirrorKeepsCommits makes db2 refuse to rejoin db1, which has opened with older data.
func mirrorKeepsCommits(p *witnessv1.Pair) {
	p.Hosts[1].Report.KeepsCommits = true
	p.Advice = &witnessv1.Advice{Steps: []*witnessv1.AdviceStep{
		{Kind: witnessv1.AdviceKind_ADVICE_KIND_REQUEST, Code: "reclone_keeper", Host: "db2"},
		{Kind: witnessv1.AdviceKind_ADVICE_KIND_REQUEST, Code: "promote_keeper", Host: "db2"},
	}}
}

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

		c.setPair(nodetest.Pair("sales", nodetest.Exposed, mirrorKeepsCommits))
		c.expect("pair show sales", exitDone, "db1 is older than the pair", "--to db2 --force", "pair reclone sales --host db2")

		c.setPair(nodetest.Pair("sales", nodetest.Exposed, olderMirror, func(p *witnessv1.Pair) {
			p.Right = witnessv1.Right_RIGHT_LEASED
		}))
		c.expect("pair show sales", exitDone, "db2 is older than the pair", "--to db2 --dry-run")
		c.setPair(nodetest.Pair("sales", nodetest.Exposed, olderMirror))
		if c.expect("pair show sales", exitDone); strings.Contains(c.allOutput(), "older than") {
			t.Errorf("the mirror of an exposed pair may lag, but:\n%s", c.allOutput())
		}
	})
}

func TestPrimaryWithIncompleteBinlog(t *testing.T) {
	p := nodetest.Pair("sales", nodetest.OlderPrimary)
	p.GetHosts()[0].GetReport().GetEngine().Warnings = []*witnessv1.Warning{{Code: "binlog_incomplete", Host: "db1"}}
	p.GetAdvice().GetSteps()[2].Other = "db2"
	const keep, copies = "keep db1, which probably has the most rows", "(primary)  probably has the most rows"
	withHarness(t, func(c *harness) {
		c.setPair(p)
		c.expect("pair show sales", exitDone, "its binlog is corrupt", "if a disk of db1 was restored", keep, copies)
		c.Say("ExplainPromotion", &witnessv1.ExplainPromotionResponse{Pair: p, Mirror: "db1"})
		c.expect("pair failover sales --dry-run", exitDone, "copies by their GTIDs", copies, keep, "--to db1 --force")
		if strings.Contains(c.allOutput(), "to promote db2") {
			t.Errorf("the dry run ends with the mirror's promotion:\n%s", c.allOutput())
		}
	})
}

func TestFailoverToANamedMember(t *testing.T) {
	const command = "pair failover sales --force --epoch 7 --accept-loss --wait=false "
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

func TestNeitherDivergedCopyIsRecommended(t *testing.T) {
	p := nodetest.Pair("sales", nodetest.Exposed, mirrorKeepsCommits)
	p.Copies = []*witnessv1.CopyState{
		{Host: "db2", Promotable: true, Diverged: "db1", Lacks: 70 << 10}, {Host: "db1", Behind: "db2", Lacks: 4 << 10},
	}
	const dryRun = "pair failover sales --dry-run"
	for command, plan := range map[string]*witnessv1.ExplainPromotionResponse{
		"pair show sales":    {},
		dryRun:               {Blocked: &witnessv1.Precondition{Reason: "BETTER_COPY"}},
		dryRun + " --to db1": {Blocked: &witnessv1.Precondition{Reason: "ALREADY_PRIMARY"}, Further: "db2"},
		dryRun + " --to db2": {},
	} {
		withHarness(t, func(c *harness) {
			plan.Pair, plan.Mirror = p, "db1"
			c.setPair(p)
			c.Say("ExplainPromotion", plan)
			code := exitDone
			if plan.GetBlocked() != nil {
				code = exitRefused
			}
			c.expect(command, code, "pair reclone sales --host db2", "--to db2 --force")
			text := strings.Join(strings.Fields(c.allOutput()), " ")
			for part, want := range map[string]bool{
				"best": false, "better": false,
				"(4.0 kB); db2 saves its whole data directory": true, "(70.0 kB so far); a rewind saves only WAL": true,
			} {
				if strings.Contains(text, part) != want {
					t.Errorf("%s: contains %q is not %v:\n%s", command, part, want, c.allOutput())
				}
			}
		})
	}
}

func TestAcceptedOlderPrimaryReportsSuccess(t *testing.T) {
	const stale = "this host is older than the pair"
	closed := nodetest.Pair("sales", nodetest.OlderPrimary)
	closed.Hosts[0].Report.Complaint = stale
	withHarness(t, func(c *harness) {
		c.Say("PromoteReplica", &witnessv1.PromoteReplicaResponse{Pair: closed})
		c.setPair(closed)
		c.changePairAfter(3*time.Second, closed, nodetest.Pair("sales", nodetest.Exposed))
		c.expect("pair failover sales --to db1 --force --epoch 7 --accept-loss", exitDone,
			"done: db1 accepts writes", "saves its later commits")
		if strings.Contains(c.allOutput(), "older than the pair") {
			t.Errorf("the outdated error is shown:\n%s", c.allOutput())
		}
	})
}
