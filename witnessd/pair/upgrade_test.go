package pair_test

import (
	"testing"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestUpgradeRefusals(t *testing.T) {
	to16 := pair.UpgradeRequest{UpgradeOptions: pair.UpgradeOptions{Version: 16}}
	l := armedLeader(t)
	l.sendAllReports()
	wantRefusal(t, l.submitRequest(pair.UpgradeRequest{}), pair.ReasonBadSpec)
	l.r.Members[1].SystemID = ""
	wantRefusal(t, l.submitRequest(to16), pair.ReasonNotFollowing)
	l.r.Members[1].SystemID, l.r.Upgraded = "6", pair.Upgraded{Version: 15, OldSystemID: "6"}
	wantRefusal(t, l.submitRequest(pair.RecloneRequest{Host: "b"}), pair.ReasonNotFollowing)
}

func TestHostsOfDifferentVersionsDoNotArm(t *testing.T) {
	l := formedLeader(t)
	l.r.Members[1].SystemID, l.r.Upgraded = "6", pair.Upgraded{Version: 16, OldSystemID: "6"}
	l.step(&pair.ReportReceived{Report: pair.Report{Host: "b", Start: "2", Sequence: 99}, Receipt: l.now})
	l.sendReport("a", func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestArm, l.r.Revision })
	if l.r.Armed() {
		t.Error("armed")
	}
}

func TestUpgradeDecisions(t *testing.T) {
	for name, tt := range map[string]struct {
		step     pair.ProcedureStep
		rollback bool
		want     pair.Reason
		goesOn   bool
	}{
		"rollback before any change": {pair.StepCheck, true, pair.ReasonNone, false},
		"a second rollback":          {pair.StepRollback, true, pair.ReasonNone, true},
		"continue before the hold":   {pair.StepConvert, false, pair.ReasonProcedureUnderWay, true},
	} {
		t.Run(name, func(t *testing.T) {
			l := leaderRunning(t, pair.KindUpgrade, tt.step, "a")
			wantRefusal(t, l.submitRequest(pair.DecideUpgradeRequest{Procedure: "work", Rollback: tt.rollback}), tt.want)
			if l.isWorking() != tt.goesOn || tt.goesOn && l.r.Procedure.Step != tt.step {
				t.Errorf("procedure %+v", l.r.Procedure)
			}
		})
	}
}

func TestFailedRollbackEndsTheUpgrade(t *testing.T) {
	for _, failure := range []func(*pair.Report){
		func(r *pair.Report) { r.CanUpgrade = false },
		func(r *pair.Report) {
			r.Task = protocol.TaskResult{Order: protocol.TaskOrder{Kind: protocol.TaskRevert, Procedure: "work"}, Err: "no space"}
		},
	} {
		l := leaderRunning(t, pair.KindUpgrade, pair.StepRollback, "a")
		l.sendReport("a", withReplicaFields, failure)
		l.wantEnded(false, pair.ReasonPrimaryData)
	}
}
