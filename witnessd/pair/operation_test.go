package pair_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// leaderRunning leads a pair with the spares c and d, in which a procedure with the id "work" is running.
func leaderRunning(t *testing.T, kind pair.ProcedureKind, step pair.ProcedureStep, target pair.HostID) *leader {
	t.Helper()
	l := leaderWithSpare(t, "c")
	l.mustSubmit(l.spareRequest("d"))
	l.sendAllReports()
	l.applyCommand(pair.StartProcedure{Procedure: pair.Procedure{
		ID: "work", Kind: kind, Step: step, Epoch: l.r.Epoch, Target: target, Timeout: time.Minute, Run: "1",
	}})
	if !l.isWorking() {
		t.Fatalf("the procedure has ended: %+v", l.r.Last)
	}
	return l
}

func (l *leader) isWorking() bool { return l.r.Procedure != nil && l.r.Procedure.ID == "work" }

func pauseRequest() pair.AdminRequest {
	return pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}}
}

func TestRequestsMeetReclone(t *testing.T) {
	const busy = pair.ReasonProcedureUnderWay
	for name, test := range map[string]struct {
		cloned   pair.HostID
		request  pair.AdminRequest
		want     pair.Reason
		commands protocol.Revision
		survives bool
	}{
		"replica, pause":              {"d", pauseRequest(), "", 1, true},
		"replica, settings":           {"d", pair.CommandRequest{Body: pair.Share{}}, "", 1, true},
		"replica, removal of another": {"d", pair.CommandRequest{Body: pair.RemoveReplica{Host: "c"}}, "", 1, true},
		"replica, its removal":        {"d", pair.CommandRequest{Body: pair.RemoveReplica{Host: "d"}}, "", 2, false},
		"replica, switchover":         {"d", pair.SwitchoverRequest{}, "", 2, false},
		"replica, invalid switchover": {"d", pair.SwitchoverRequest{Target: "z"}, pair.ReasonBadSpec, 0, true},
		"replica, exchange":           {"d", pair.ExchangeRequest{Host: "c"}, "", 2, false},
		"replica, exchange with it":   {"d", pair.ExchangeRequest{Host: "d"}, busy, 0, true},
		"replica, another reclone":    {"d", pair.RecloneRequest{Host: "c"}, busy, 0, true},
		"replica, cancel":             {"d", pair.CancelRequest{}, "", 1, false},
		"replica, outdated cancel":    {"d", pair.CancelRequest{ID: "earlier"}, pair.ReasonNoProcedure, 0, true},
		"mirror, pause":               {"b", pauseRequest(), busy, 0, true},
		"mirror, needless force":      {"b", pair.ForcedFailoverRequest{}, busy, 0, true},
		"mirror, cancel":              {"b", pair.CancelRequest{ID: "work"}, "", 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			l := leaderRunning(t, pair.KindReclone, pair.StepClone, test.cloned)
			before := l.r.Revision
			wantRefusal(t, pair.CheckRequest(l.r, l.w, test.request, l.now), test.want)
			l.step(pair.AdminCall{Token: 1, Revision: before, Request: test.request})
			wantRefusal(t, l.replies[1], test.want)
			if l.r.Revision-before != test.commands || l.isWorking() != test.survives {
				t.Errorf("%d commands, procedure %+v", l.r.Revision-before, l.r.Procedure)
			}
		})
	}
}

// An older node refuses a pause beside any procedure, so until marks are logged every node must.
func TestPauseBesideRecloneWithOlderNodes(t *testing.T) {
	l := leaderRunning(t, pair.KindReclone, pair.StepClone, "d")
	l.r.Marks.Since = 0
	wantRefusal(t, l.applyCommand(pair.SetMode{Mode: pair.ModeManual}), pair.ReasonProcedureUnderWay)
	if l.mustSubmit(pauseRequest()); l.isWorking() || l.r.Mode != pair.ModeManual {
		t.Errorf("mode %v, procedure %+v", l.r.Mode, l.r.Procedure)
	}
}

func TestReadyBesideRecloneOfReplica(t *testing.T) {
	l := leaderRunning(t, pair.KindReclone, pair.StepClone, "c")
	l.applyCommand(pair.Arm{Host: "a"})
	if p := pair.PredictNextFault(l.r, l.w, l.now); p.Fate != pair.FateMoves {
		t.Errorf("prediction: %+v", p)
	}
	if spare := pair.NextSpare(l.r, l.w, l.now); spare != "d" {
		t.Errorf("the next spare is %q", spare)
	}
	l.after(4 * time.Second)
	l.reportNoPromise("b")
	l.wantEpoch("b", 2)
}

func TestOutageIsRecordedDuringReclone(t *testing.T) {
	l := leaderRunning(t, pair.KindReclone, pair.StepClone, "d")
	for range 12 {
		l.after(time.Second)
		l.sendReport("a", withReplicaFields, func(r *pair.Report) { r.Serving = false })
	}
	if !l.isWorking() || !slices.ContainsFunc(l.facts, func(f pair.Fact) bool { return f.Kind == pair.FactPrimaryDown }) {
		t.Errorf("procedure %+v, facts %v", l.r.Procedure, l.facts)
	}
}

func TestForcedPromotionPreemptsRecloneOfMirror(t *testing.T) {
	l := leaderRunning(t, pair.KindReclone, pair.StepClone, "b")
	l.after(5 * time.Second)
	isolated := func(r *pair.Report) { r.HearsPartner = false }
	l.sendReport("c", withReplicaFields, isolated)
	if !l.isWorking() {
		t.Fatal("the reclone has ended by itself")
	}
	l.mustSubmit(pair.PromoteReplicaRequest{Target: "c", AcceptLoss: true, HostsOff: []pair.HostID{"a", "b"}})
	l.sendReport("c", withReplicaFields, isolated)
	l.wantEpoch("c", 2)
}

func TestSpareWaitsForRecloneUntilMirrorIsLost(t *testing.T) {
	l := leaderRunning(t, pair.KindReclone, pair.StepClone, "b")
	l.mustSubmit(l.protectionRequest(pair.Protection{SpareAfter: 10 * time.Second}))
	run := func(hosts ...pair.HostID) {
		for range 15 {
			l.after(time.Second)
			for _, h := range hosts {
				l.sendReport(h, withReplicaFields, func(r *pair.Report) { r.Engine.Following = h == "c" })
			}
		}
	}
	if run("a", "b", "c"); !l.isWorking() {
		t.Fatalf("the reclone has ended: %+v", l.r.Last)
	}
	if run("a", "c"); l.r.Mirror != "c" {
		t.Errorf("the mirror is %s", l.r.Mirror)
	}
}

func TestSwitchoverTimeoutNamesItsCause(t *testing.T) {
	l := armedLeader(t)
	l.mustSubmit(pair.SwitchoverRequest{})
	l.after(l.r.Policy.ReleaseTimeout)
	l.sendReport("a", func(r *pair.Report) { r.Complaint = "replay is paused" })
	if got := l.r.Last; got == nil || !strings.HasSuffix(got.Detail, "a still accepts writes: replay is paused") {
		t.Errorf("outcome %+v", got)
	}
}

func TestCancelUpgrade(t *testing.T) {
	l := leaderRunning(t, pair.KindUpgrade, pair.StepConfirm, "a")
	if l.mustSubmit(pair.CancelRequest{}); l.r.Procedure.Step != pair.StepRollback {
		t.Errorf("the upgrade is at step %v", l.r.Procedure.Step)
	}
	l = leaderRunning(t, pair.KindUpgrade, pair.StepOpen, "a")
	wantRefusal(t, l.submitRequest(pair.CancelRequest{}), pair.ReasonProcedureUnderWay)
}

func TestRequestWaitsForItsReplicaOnly(t *testing.T) {
	l := leaderWithSpare(t, "c")
	l.sendReport("c", withReplicaFields, func(r *pair.Report) { r.Interval = 10 * time.Second })
	l.after(2 * time.Second)
	if l.w.ReportsCurrent(l.r, l.now) || l.w.ReportsCurrentFor(l.r, pair.ExchangeRequest{Host: "c"}, l.now) {
		t.Error("an exchange would rely on an old report of its replica")
	}
	if !l.w.ReportsCurrentFor(l.r, pair.SwitchoverRequest{}, l.now) {
		t.Error("a switchover waits for a replica")
	}
}

func TestUnknownStepIsNamed(t *testing.T) {
	r := recordInProcedure(pair.KindForced, pair.StepRelease, true)
	r.Procedure.Step = 99
	if a := r.Activities()[0]; a.WaitsFor == "" || a.WaitsFor != a.Step {
		t.Errorf("got %+v", a)
	}
}
