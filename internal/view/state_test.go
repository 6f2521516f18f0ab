package view_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestRecloneOfReplicaHidesNothing(t *testing.T) {
	for want, change := range map[string]func(*witnessv1.Pair){
		"recloning":           func(*witnessv1.Pair) {},
		"exposed":             func(p *witnessv1.Pair) { p.Right = witnessv1.Right_RIGHT_SOLE },
		"primary unreachable": func(p *witnessv1.Pair) { p.GetHosts()[0].Fresh = false },
	} {
		p := withReplicas(change, func(p *witnessv1.Pair) {
			p.Procedure = &witnessv1.Procedure{
				Kind: witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE, Target: view.AllHosts(p)[2].GetHost(),
			}
		})
		if got := view.StateOf(p).Word; got != want {
			t.Errorf("state %q, want %q", got, want)
		}
	}
}

// The record and the reports are those of a healthy pair, so only the condition can cause these states.
func TestStateFollowsCondition(t *testing.T) {
	const (
		serving, down  = witnessv1.ServiceState_SERVICE_STATE_SERVING, witnessv1.ServiceState_SERVICE_STATE_DOWN
		ready, exposed = witnessv1.ProtectionState_PROTECTION_STATE_READY, witnessv1.ProtectionState_PROTECTION_STATE_EXPOSED
	)
	for _, test := range []struct {
		service           witnessv1.ServiceState
		protection        witnessv1.ProtectionState
		background, stops bool
		word              string
		level             view.Level
	}{
		{serving, ready, true, false, "changing", view.Attention},
		{serving, exposed, true, false, "exposed", view.Problem},
		{serving, exposed, false, false, "changing", view.Problem},
		{down, exposed, false, false, "no primary serving", view.Outage},
		{down, exposed, false, true, "changing", view.Outage},
	} {
		p := withReplicas()
		p.Condition = &witnessv1.Condition{Service: test.service, Protection: test.protection,
			Warnings: []*witnessv1.Warning{{Code: "single_site", Text: "both in one site", Command: "move it"}},
			Activities: []*witnessv1.Activity{{
				Kind: 99, Name: "vacuum", WaitsFor: "db2 is clean", Cancelable: true, Background: test.background,
				StopsPrimary: test.stops,
			}}}
		if s := view.StateOf(p); s.Word != test.word || s.Level != test.level {
			t.Errorf("%+v: got %+v", test, s)
		}
		if list := (view.View{Zone: time.UTC}).List([]*witnessv1.Pair{p}, p.GetAsOf()); !strings.Contains(list, "\n!") {
			t.Errorf("a pair in a single site is not marked:\n%s", list)
		}
		text := view.View{Zone: time.UTC}.Summary(p)
		for _, want := range []string{"vacuum: db2 is clean; to cancel:", "(single_site): both in one site", "move it"} {
			if !strings.Contains(text, want) {
				t.Errorf("%q is missing in\n%s", want, text)
			}
		}
	}
}

func TestTypedCauseNeedsNoText(t *testing.T) {
	e := &witnessv1.Event{Kind: "PROCEDURE_DONE", Cause: "reworded", Request: `{"outage_ms":500}`,
		ProcedureKind: new(witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED)}
	got := view.IncidentsOf([]*witnessv1.Event{e})
	if len(got) != 1 || got[0].Kind != "forced failover" || !strings.Contains(view.EventImpact(e), "500ms") {
		t.Errorf("got %+v, %q", got, view.EventImpact(e))
	}
}

func TestOneConditionHidesNoOther(t *testing.T) {
	for want, change := range map[string]func(*witnessv1.Pair){
		"the restored pair is adopted":   func(p *witnessv1.Pair) { p.Stage = witnessv1.Stage_STAGE_RESTORED },
		"would lose its quorum with db2": func(p *witnessv1.Pair) { p.NextSpare = "" },
		"; paused": func(p *witnessv1.Pair) {
			p.Mode = witnessv1.Mode_MODE_MANUAL
			p.Procedure = &witnessv1.Procedure{Kind: witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE, Target: "db2"}
		},
		"; db1: no fence": func(p *witnessv1.Pair) {
			p.Hosts[0].Report.Complaint = "no fence"
			p.Procedure = &witnessv1.Procedure{Kind: witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE, Target: "db3"}
		},
	} {
		p := withReplicas(change)
		if text := (view.View{Zone: time.UTC}).Summary(p); !strings.Contains(text, want) {
			t.Errorf("%q is missing in\n%s", want, text)
		}
	}
	p := withReplicas()
	p.CommitsWait, p.Condition = true, &witnessv1.Condition{Service: witnessv1.ServiceState_SERVICE_STATE_SPLIT}
	if view.Serves(p) {
		t.Error("a second writer makes a primary whose commits wait count as serving")
	}
}
