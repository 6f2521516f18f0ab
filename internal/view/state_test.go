package view_test

import (
	"testing"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestRecloneOfReplicaHidesNothing(t *testing.T) {
	for want, change := range map[string]func(*witnessv1.Pair){
		"recloning":           func(*witnessv1.Pair) {},
		"exposed":             func(p *witnessv1.Pair) { p.Right = witnessv1.Right_RIGHT_SOLE },
		"primary unreachable": func(p *witnessv1.Pair) { p.GetHosts()[0].Fresh = false },
	} {
		p := withReplicas(change)
		p.Procedure = &witnessv1.Procedure{
			Kind: witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE, Target: view.AllHosts(p)[2].GetHost(),
		}
		if got := view.StateOf(p).Word; got != want {
			t.Errorf("state %q, want %q", got, want)
		}
	}
}
