package view_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestPreconditionsClaimNoMoreThanTheAnswer(t *testing.T) {
	for _, ready := range []bool{false, true} {
		got := fmt.Sprint(view.Preconditions(&witnessv1.Verdict{Ready: ready, Preconditions: []*witnessv1.Precondition{
			{Name: "pair is ready", Ok: true, Detail: "pair is ready"},
			{Name: "primary's lease has expired", PrimaryLoss: true},
			{Name: "mirror can be promoted", Ok: true, Detail: "db2 can be promoted"},
			{Name: "readiness checks pass", Ok: ready},
		}}))
		for text, want := range map[string]bool{
			"pair is ready": false, "healthy": false, "can be promoted": ready, "lease": true, "FAIL": !ready,
		} {
			if strings.Contains(got, text) != want {
				t.Errorf("ready: %t; want %q shown: %t; got %s", ready, text, want, got)
			}
		}
	}
}

func TestNoTakeoverIsPromisedByDisconnectedMirror(t *testing.T) {
	p := &witnessv1.Pair{
		Primary: "a", Mirror: "b", Condition: &witnessv1.Condition{Service: witnessv1.ServiceState_SERVICE_STATE_SERVING},
		Hosts: []*witnessv1.HostState{
			{Host: "a", Fresh: true, Report: &witnessv1.PairReport{Engine: &witnessv1.EngineState{Running: true}}},
		},
	}
	const unknown = "unknown: a does not see b replicating"
	for asked, want := range map[string]string{"FAILOVER": unknown, "SWITCHOVER": unknown, "FENCE": "yes"} {
		if got := view.AnswerFor(p, &witnessv1.Verdict{Asked: asked, Ok: true}).Text; got != want {
			t.Errorf("%s: got %q, want %q", asked, got, want)
		}
	}
}
