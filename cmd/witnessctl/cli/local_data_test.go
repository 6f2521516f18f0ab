package cli

import (
	"testing"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestDryRunNamesWhatWouldBeDiscarded(t *testing.T) {
	withHarness(t, func(c *harness) {
		p := nodetest.Pair("sales")
		c.setPair(p)
		c.Say("ExplainPair", &witnessv1.ExplainPairResponse{Pair: p, Verdicts: []*witnessv1.Verdict{{
			Asked: "SWITCHOVER", Preconditions: []*witnessv1.Precondition{{Reason: "WOULD_DISCARD", Detail: "slot hourly"}},
		}}})
		for flags, passes := range map[string]bool{"": false, " --accept-warnings": false, " --accept-discard": true} {
			if got := c.run("pair switchover sales --dry-run" + flags); (got == exitDone) != passes {
				t.Errorf("with %q: exit code %d", flags, got)
			}
		}
		c.expect("pair switchover sales --dry-run --accept-discard", exitDone, "slot hourly", "yes, with --accept-discard",
			"  accepted  ")
		c.expect("pair switchover sales --dry-run --accept-warnings", exitRefused, "only with --accept-discard", "  FAIL  ")
	})
}

func TestSetDisposableTables(t *testing.T) {
	withHarness(t, func(c *harness) {
		p := nodetest.Pair("sales")
		c.Say("SetPolicy", &witnessv1.SetPolicyResponse{Pair: p})
		c.expect("pair set sales --disposable-tables shop.*", exitFailed, "too old")
		c.expect("pair set sales --disposable-tables off", exitDone)
		c.expectRequest("SetPolicy", &witnessv1.SetPolicyRequest{
			Pair: "sales", Policy: &witnessv1.Policy{DisposableTables: new("")}, By: "ann@desk",
		})
	})
}

func TestWaitingStepNamesItsCause(t *testing.T) {
	withHarness(t, func(c *harness) {
		waiting := drainOf(witnessv1.CampaignState_CAMPAIGN_STATE_WAITING)
		step := waiting.GetSteps()[0]
		step.Reason, step.Detail, step.Do = "WOULD_DISCARD", "slot hourly", "add --accept-discard"
		end := drainOf(witnessv1.CampaignState_CAMPAIGN_STATE_LEFT)
		end.Outcome = &witnessv1.CampaignOutcome{Reason: "PAIRS_NOT_READY"}
		c.Say("StartCampaign", &witnessv1.StartCampaignResponse{Campaign: waiting})
		c.Say("WatchCampaign", &witnessv1.WatchCampaignResponse{Campaign: waiting},
			&witnessv1.WatchCampaignResponse{Campaign: end})
		c.expect("host drain db7", exitNotDone, "paira is waiting: slot hourly; add --accept-discard")
	})
}
