package cli

import (
	"strings"
	"testing"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func recloningMirror(p *witnessv1.Pair) {
	nodetest.Exposed(p)
	p.Procedure = nodetest.Procedure(witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE,
		witnessv1.ProcedureStep_PROCEDURE_STEP_CLONE)
	p.Procedure.Id = "work"
	p.Condition = &witnessv1.Condition{
		Service: witnessv1.ServiceState_SERVICE_STATE_SERVING,
		Activities: []*witnessv1.Activity{{
			Id: "work", Name: "reclone of the mirror", Kind: p.GetProcedure().GetKind(), Host: "db2", Cancelable: true,
		}},
	}
}

func (c *harness) expectCount(text string, want int) {
	c.t.Helper()
	if got := strings.Count(c.allOutput(), text); got != want {
		c.t.Errorf("%q appears %d times, want %d:\n%s", text, got, want, c.allOutput())
	}
}

func TestOperationHidesNoRepair(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales", recloningMirror))
		c.expect("pair show sales", exitDone, "wait for it to finish")
		c.expectCount("(work,", 1)
		c.setPair(nodetest.Pair("sales", recloningMirror, nodetest.Silent("db2", time.Minute)))
		c.expect("pair show sales", exitDone, "bring db2 back")
		p := nodetest.Pair("sales", recloningMirror, nodetest.Silent("db1", time.Minute))
		p.Condition.Service = witnessv1.ServiceState_SERVICE_STATE_UNREACHABLE
		p.GetHosts()[1].Report.HearsPartner = false
		c.setPair(p)
		c.expect("pair show sales", exitDone, "bring db1 back")
	})
}

func TestEndedRecloneStaysVisible(t *testing.T) {
	withHarness(t, func(c *harness) {
		before, p := nodetest.Pair("sales", recloningMirror), nodetest.Pair("sales")
		p.Last = &witnessv1.Outcome{Procedure: before.GetProcedure(), Reason: "ABORTED", Detail: "canceled by ann"}
		c.setPair(before)
		c.Say("CancelOperation", &witnessv1.CancelOperationResponse{Pair: p})
		c.expect("pair cancel sales", exitDone, "canceled: reclone of the mirror on db2 (work)")
		var history witnessv1.ListEventsResponse
		record := func(kind string) {
			history.Events = append(history.Events, &witnessv1.Event{Kind: kind, Host: "db2", Procedure: "work",
				At: nodetest.Ago(time.Minute), ProcedureKind: new(before.GetProcedure().GetKind())})
			c.Say("ListEvents", &history)
		}
		record("PROCEDURE_FAILED")
		c.setPair(p)
		c.expect("pair show sales", exitDone, "ended early", "stopped: canceled by ann")
		c.expectCount("old data", 0)
		p.Last = &witnessv1.Outcome{Done: true} // a failover
		c.setPair(p)
		c.expect("pair show sales", exitDone, "db2 may still have its old data", "pair reclone sales --host db2")
		record("PROCEDURE_DONE")
		c.expect("pair show sales", exitDone)
		c.expectCount("old data", 0)
	})
}

func TestStoppedPlugDrill(t *testing.T) {
	withHarness(t, func(c *harness) {
		p := nodetest.Pair("sales", nodetest.Exposed, nodetest.Silent("db2", 5*time.Second))
		p.Drill = &witnessv1.Drill{Degree: witnessv1.DrillDegree_DRILL_DEGREE_PLUG, Home: "db2", Writer: "db1", Trouble: "x"}
		p.Advice = &witnessv1.Advice{Steps: []*witnessv1.AdviceStep{
			{Kind: witnessv1.AdviceKind_ADVICE_KIND_WAIT, Code: "await_drill", Host: "db2", Lossless: true},
		}}
		c.Say("StopDrill", &witnessv1.StopDrillResponse{Pair: p})
		c.expect("pair drill sales --stop", exitDone, "stays pulled for 11s", "pair switchover sales --to db2")
		c.setPair(p)
		c.expect("pair show sales", exitDone, "db2 returns by itself")
	})
}

func TestMovesWarnOfDrainsAndSites(t *testing.T) {
	withHarness(t, func(c *harness) {
		p := nodetest.Pair("sales", nodetest.Replicas)
		p.GetMembers()[1].Place, p.Drained = []string{"site=south"}, []*witnessv1.HostDrain{{Host: "db2"}}
		c.setPair(p)
		c.Say("StartCampaign", &witnessv1.StartCampaignResponse{})
		c.expect("pair switchover sales --at +1h", exitDone, "host undrain db2")
		c.expect("pair restart sales --at +1h", exitDone, "host undrain db2")
		c.Say("ExplainPair", &witnessv1.ExplainPairResponse{Pair: p, Verdicts: []*witnessv1.Verdict{{
			Asked: "SWITCHOVER", Preconditions: []*witnessv1.Precondition{{Reason: "HOST_DRAINED"}},
		}}})
		c.expect("pair restart sales", exitRefused, "host undrain db2")
		c.Say("ExplainCampaign", &witnessv1.ExplainCampaignResponse{})
		c.expect("pair switchover sales --to db5 --dry-run", exitDone, "both in site north", "--host db2")
		c.expect("pair switchover sales --to db3 --dry-run", exitDone, "both in site south", "--host db1")
		c.expect("pair set sales --sites=", exitUsage, "use auto")
	})
}
