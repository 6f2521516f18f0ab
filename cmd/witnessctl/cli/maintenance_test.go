package cli

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestReclone(t *testing.T) {
	withHarness(t, func(c *harness) {
		p := nodetest.Pair("sales")
		c.setPair(p)
		c.Say("ListPairs", &witnessv1.ListPairsResponse{Pairs: []*witnessv1.Pair{p}})
		c.scriptProcedure("Reclone", &witnessv1.RecloneResponse{Procedure: procedureID}, &procedureScript{
			kind: witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE, outcome: doneOutcome("db2 was cloned"),
			steps: []stepAt{{0, witnessv1.ProcedureStep_PROCEDURE_STEP_CLONE}}, end: 2 * procedureWatchTimeout,
		})
		for _, line := range []string{"pair reclone sales db2", "pair reclone db2"} {
			c.expect(line, exitDone, "done: db2 was cloned", "old data is saved")
			c.expectRequest("Reclone",
				&witnessv1.RecloneRequest{Pair: salesID, Host: "db2", ExpectedRevision: p.GetRevision(), By: "ann@desk"})
		}
		c.expect("pair reclone sales", exitUsage, "no pair has")
		c.Say("ListPairs", &witnessv1.ListPairsResponse{Pairs: []*witnessv1.Pair{p, nodetest.Pair("crm")}})
		c.expect("pair reclone db2", exitUsage, "2 pairs have")
	})
}

func TestRecloneAfterConcurrentChange(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales"))
		changed := nodetest.Pair("sales", func(p *witnessv1.Pair) { p.Revision++ })
		c.Do("Reclone", func(call nodetest.Call, send func(proto.Message) error) error {
			if c.setPair(changed); call.Request.(*witnessv1.RecloneRequest).GetExpectedRevision() != changed.GetRevision() {
				return nodetest.Refusal(codes.Aborted, "STALE_REVISION", "the pair has changed", "")
			}
			return send(&witnessv1.RecloneResponse{Procedure: procedureID})
		})
		c.expect("pair reclone sales db2 --wait=false", exitDone, procedureID)
	})
}

func TestUpgradeExitCodes(t *testing.T) {
	const upgrade, confirm = witnessv1.ProcedureKind_PROCEDURE_KIND_UPGRADE, witnessv1.ProcedureStep_PROCEDURE_STEP_CONFIRM
	rolledBack := &witnessv1.Outcome{Reason: "ABORTED", Detail: "rolled back"}
	script := func(o *witnessv1.Outcome) *procedureScript {
		return &procedureScript{kind: upgrade, outcome: o, end: time.Second,
			steps: []stepAt{{0, witnessv1.ProcedureStep_PROCEDURE_STEP_CONVERT}}}
	}
	withHarness(t, func(c *harness) {
		started := &witnessv1.UpgradeResponse{Procedure: procedureID}
		c.setPair(nodetest.Pair("sales"))
		c.expect("pair upgrade sales", exitUsage, "--to")
		c.expect("pair upgrade sales --to 17 --rollback", exitUsage)
		c.expect("pair upgrade sales --to 17.2", exitUsage, "use a major version")
		c.expect("pair upgrade sales --rollback", exitRefused, "no upgrade")
		c.scriptProcedure("Upgrade", started, script(&witnessv1.Outcome{Reason: "READINESS_CHECK_FAILED"}))
		c.expect("pair upgrade sales --to 17 --dry-run", exitNotDone, "postgresql-upgrade.md", "archive_command such as cp")
		c.scriptProcedure("Upgrade", started, script(rolledBack))
		c.expect("pair upgrade sales --to 17 --hold", exitNotDone, "rolled back")
		c.scriptProcedure("Upgrade", started, &procedureScript{kind: upgrade, steps: []stepAt{{0, confirm}}})
		c.expect("pair upgrade sales --to 17 --hold", exitDone, "on hold")

		c.setPair(nodetest.Pair("sales", nodetest.UnderWay(upgrade, confirm)))
		c.expect("pair show sales", exitDone, "on hold, clients cannot write", "pair upgrade sales --continue")
		for _, tt := range []struct {
			flag    string
			outcome *witnessv1.Outcome
			want    int
		}{
			{"--continue", doneOutcome("armed"), exitDone},
			{"--continue", rolledBack, exitNotDone},
			{"--rollback", rolledBack, exitDone},
			{"--rollback", &witnessv1.Outcome{Reason: "PRIMARY_SILENT", Detail: "db1 has not reported"}, exitNotDone},
		} {
			c.scriptProcedure("DecideUpgrade", &witnessv1.DecideUpgradeResponse{}, script(tt.outcome))
			c.expect("pair upgrade sales "+tt.flag, tt.want, tt.outcome.GetDetail())
		}
	})
}
