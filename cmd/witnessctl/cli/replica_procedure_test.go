package cli

import (
	"cmp"
	"encoding/json"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

const forcedReplica = witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED_REPLICA

// scriptPromotion makes db3 promotable after the loss of the north.
func (c *harness) scriptPromotion() {
	c.Say("ExplainPromotion", &witnessv1.ExplainPromotionResponse{
		Pair: withReplicas(nodetest.SiteLost), Mirror: "db4", Further: "db4", Unreachable: []string{"db1", "db2"},
		Loss: durationpb.New(1200 * time.Millisecond), Log: 48 << 10,
	})
	c.setPair(nodetest.Pair("sales", nodetest.At("db3", "db4", 0), func(p *witnessv1.Pair) {
		p.Epoch = 8
		p.Cost = &witnessv1.Cost{Procedure: procedureID, Kind: forcedReplica, To: "db3", Served: true, LossMore: true,
			Outage: durationpb.New(22 * time.Second), Loss: durationpb.New(1300 * time.Millisecond), Log: 50 << 10}
	}))
	c.scriptProcedure("PromoteReplica", &witnessv1.PromoteReplicaResponse{Procedure: procedureID},
		&procedureScript{kind: forcedReplica, steps: []stepAt{{0, promote}}, outcome: doneOutcome("db3 serves")})
	accept := c.Answering("PromoteReplica")
	c.Do("PromoteReplica", func(call nodetest.Call, send func(proto.Message) error) error {
		if len(call.Request.(*witnessv1.PromoteReplicaRequest).GetHostsOff()) < 2 {
			return nodetest.Refusal(codes.FailedPrecondition, reasonHostOff, "db1 and db2 cannot be reached", "")
		}
		return accept(call, send)
	})
}

// TestPromoteReplica runs the command that the dry run prints.
func TestPromoteReplica(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.scriptPromotion()
		c.expectGolden("promote-dry-run", "pair failover sales --to db3 --dry-run")
		_, command, _ := strings.Cut(strings.TrimSpace(c.out.String()), "    witnessctl ")
		c.expect(command+" --dry-run", exitDone, "this was a dry run")
		c.expect("pair failover sales --force --epoch 7 --dry-run", exitDone, "if db2 became the primary")
		c.expect("pair failover sales --to db3 --epoch 7", exitUsage, "needs --force")
		c.expectCalls("PromoteReplica", 0)
		c.expectGolden("promote", command)
		c.expectRequest("PromoteReplica", &witnessv1.PromoteReplicaRequest{
			Pair: salesID, Target: "db3", ExpectedEpoch: 7, AcceptLoss: true, HostsOff: []string{"db1", "db2"}, By: "ann@desk",
		})
		c.expect(command+" -o json", exitDone, "at least 1.2s", "at least 1.3s", "COMMITS_SAVED")
		c.expectOneDocument()

		c.Say("ExplainPromotion", &witnessv1.ExplainPromotionResponse{Pair: withReplicas(), Mirror: "db4",
			Blocked: &witnessv1.Precondition{Reason: "MIRROR_HEARS_PRIMARY", Detail: "db1 accepts writes"}})
		c.expectGolden("promote-refused", "pair failover sales --to db3 --dry-run")
	})
}

func (c *harness) expectOneDocument() {
	c.t.Helper()
	if !json.Valid([]byte(c.out.String())) {
		c.t.Errorf("stdout is not one JSON document:\n%s", c.out)
	}
}

func TestPromoteReplicaPromptsForEachHost(t *testing.T) {
	const command = "pair failover sales --to db3 --force --epoch 7 --accept-loss "
	withHarness(t, func(c *harness) {
		c.scriptPromotion()
		c.expect(command, exitRefused, reasonHostOff)
		for _, tt := range []struct {
			flags, typed string
			code         int
		}{
			{"", "db1\ndb2", exitDone}, {"--host-off db1", "db2", exitDone}, {"", "db1\n", exitFailed}, {"", "db1\ndb1", exitFailed},
		} {
			c.useTerminal(tt.typed)
			c.system.in = iotest.OneByteReader(c.system.in) // a terminal never returns more than a line
			c.expect(command+tt.flags, tt.code, "Is db2 powered off")
		}
	})
}

func TestExchangeMirror(t *testing.T) {
	withHarness(t, func(c *harness) {
		script := &procedureScript{kind: witnessv1.ProcedureKind_PROCEDURE_KIND_EXCHANGE, end: time.Second,
			steps: []stepAt{{0, witnessv1.ProcedureStep_PROCEDURE_STEP_EXPOSE}}, outcome: doneOutcome("db2 replaced by db5")}
		c.setPair(withReplicas())
		c.scriptProcedure("ReplaceMirror", &witnessv1.ReplaceMirrorResponse{Procedure: procedureID}, script)
		c.expect("pair replace-mirror sales --host db5", exitDone, "mirror exchange of sales", "expose: ", "db2 replaced by db5")
		if strings.Contains(c.allOutput(), "stops the former mirror") {
			t.Errorf("the former mirror becomes a spare, but:\n%s", c.allOutput())
		}
		script.outcome = &witnessv1.Outcome{Reason: "REPLICA_BEHIND", Detail: "db5 is behind"}
		c.expect("pair replace-mirror sales --host db5", exitNotDone, "witnessctl replica list sales")
	})
}

func TestSwitchoverToReplica(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(withReplicas())
		campaign := &witnessv1.Campaign{Id: "switch-k3x", Title: "site switch", Outcome: &witnessv1.CampaignOutcome{Done: true}}
		c.Say("ExplainCampaign", &witnessv1.ExplainCampaignResponse{Campaign: campaign})
		c.Say("StartCampaign", &witnessv1.StartCampaignResponse{Campaign: campaign})
		c.Say("WatchCampaign", &witnessv1.WatchCampaignResponse{Campaign: campaign})
		c.expect("pair switchover sales --to db3 --dry-run", exitDone, "site switch")
		c.expect("pair switchover sales --to db9 --dry-run", exitRefused, "neither the mirror nor a replica")
		c.expect("pair switchover sales --to db3 --expect-epoch 6", exitRefused, "is 7, not 6")
		c.expect("pair switchover sales --to db3 --expect-revision 11", exitRefused, "is 12, not 11")
		c.expect("pair switchover sales --to db3 --accept-warnings", exitUsage, "replace-mirror")
		c.expectCalls("StartCampaign", 0)
		c.expect("pair switchover sales --to db3 --reason move", exitDone, "campaign switch-k3x", "now sales: ")
		c.expectRequest("StartCampaign", &witnessv1.StartCampaignRequest{By: "ann@desk", Reason: "move", Order: &witnessv1.CampaignOrder{
			Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_SITE_SWITCH, Pairs: []string{salesID}, To: "host=db3", AtOnce: 1,
		}})
	})
}

func TestSwitchoverToReplicaIsRefusedAtOnce(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(withReplicas(nodetest.Silent("db4", time.Minute)))
		c.expect("pair switchover sales --to rep1", exitRefused, "--host rep1 --delay 0")
		c.expect("pair switchover sales --to db4", exitRefused, "start db4 and its agent")
		c.setPair(withReplicas(nodetest.SiteLost))
		c.expect("pair switchover sales --to db3", exitRefused, "db1 is unreachable", "pair failover sales --to db4")
		c.expectCalls("StartCampaign", 0)
	})
}

func TestRestartReplicasFirst(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(withReplicas())
		c.Say("ExplainPair", nodetest.Explained(withReplicas()))
		script := switchoverScript(nil)
		c.scriptProcedure("Restart", &witnessv1.RestartResponse{Procedure: procedureID}, script)
		accept := c.Answering("Restart")
		c.Do("Restart", func(call nodetest.Call, send func(proto.Message) error) error {
			script.outcome = doneOutcome("restarted")
			switch call.Request.(*witnessv1.RestartRequest).GetReplica() {
			case "db4":
				return nodetest.Refusal(codes.FailedPrecondition, "HOST_SILENT", "db4 has not reported", "")
			case "db5":
				script.outcome = &witnessv1.Outcome{Detail: "it took too long"}
			}
			return accept(call, send)
		})
		expectOrder := func(flags string, code int, want string, texts ...string) {
			c.t.Helper()
			before := len(c.Calls("Restart"))
			c.expect("pair restart sales "+flags, code, texts...)
			var got []string
			for _, call := range c.Calls("Restart")[before:] {
				got = append(got, cmp.Or(call.Request.(*witnessv1.RestartRequest).GetReplica(), "pair"))
			}
			if strings.Join(got, " ") != want {
				c.t.Errorf("%s: restarted %q, want %q", flags, got, want)
			}
		}
		expectOrder("--expect-revision 12 -o json", exitDone, "db3 db4 db5 rep1 pair", "db4 failed: db4 has not reported",
			"db5 failed: it took too long")
		c.expectOneDocument()
		c.expectRequest("Restart", &witnessv1.RestartRequest{Pair: salesID, ExpectedEpoch: 7, By: "ann@desk"})
		expectOrder("--expect-revision 11", exitRefused, "")
		expectOrder("--interrupt", exitDone, "pair")
		expectOrder("--host db5", exitNotDone, "db5")

		warned := nodetest.Explained(withReplicas())
		warned.Verdicts[1].Preconditions[0] = &witnessv1.Precondition{Reason: reasonCriticalWarning, Detail: "a rule is missing"}
		c.Say("ExplainPair", warned)
		expectOrder("", exitRefused, "", "a rule is missing", "--accept-warnings")
		c.Fail("Restart", nodetest.Refusal(codes.Aborted, "STALE_EPOCH", "the pair has failed over", ""))
		expectOrder("--accept-warnings", exitRefused, "db3")
	})
}
