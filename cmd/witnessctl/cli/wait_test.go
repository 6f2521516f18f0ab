package cli

import (
	"strings"
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestWaitForms(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales"))
		c.scriptProcedure("Reclone", &witnessv1.RecloneResponse{Procedure: procedureID}, &procedureScript{
			kind: witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE, outcome: doneOutcome("db2 was cloned"),
			steps: []stepAt{{0, witnessv1.ProcedureStep_PROCEDURE_STEP_CLONE}}, end: time.Minute,
		})
		const reclone, resume = "pair reclone sales --host db2 ", "witnessctl procedure wait " + procedureID
		c.expect(reclone+"--wait", exitDone, "db2 was cloned")
		c.expect(reclone+"--wait=2m", exitDone, "db2 was cloned")
		c.expect(reclone+"--wait=false", exitDone, resume)
		c.expect(reclone+"--wait=10s", exitUnreached, "keeps running", "did not finish within", resume)
		c.expect("procedure wait --wait=10s "+procedureID, exitUnreached, resume)
		c.expect("procedure wait --wait=false "+procedureID, exitUsage, "always waits")
		c.expect(reclone+"--wait=10", exitUsage, "have a unit")
		c.expect(reclone+"db1", exitUsage, `does not take "db1"`)
		c.expect("pair switchover sales --wait 8h", exitUsage, "write --wait=8h")

		c.scriptDrill("ARMED", false)
		c.expect("pair drill sales --pull-plug --confirm db1 --dry-run", exitDone)
		if calls := c.Calls("StartDrill"); len(calls) > 0 {
			t.Errorf("a dry run started a drill: %v", calls)
		}
		c.expect("pair drill sales --pull-plug --confirm db1 --wait=5s", exitUnreached, "the drill keeps running")
		c.Say("WatchCampaign", &witnessv1.WatchCampaignResponse{Campaign: &witnessv1.Campaign{Id: "k3x"}})
		c.expect("fleet wait k3x --wait=5s", exitUnreached, "did not finish within", "fleet wait k3x")
	})
}

func TestEmptyHostIsRefused(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.expect("pair restart sales --host=", exitUsage, "--host needs a host")
		c.expect("pair reclone sales --host=", exitUsage, "--host needs a host")
	})
}

func TestOlderFlags(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.expect("pair upgrade sales --check --rollback", exitUsage, "[dry-run rollback] were all set")
		c.expect("pair upgrade --help", exitDone)
		current, older, _ := strings.Cut(c.out.String(), "Older Flags:")
		for _, flag := range []string{"--check", "--no-wait"} {
			if strings.Contains(current, flag) || !strings.Contains(older, flag) {
				t.Errorf("%s must appear only among the older flags:\n%s", flag, c.out)
			}
		}
	})
}
