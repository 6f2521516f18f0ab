package view_test

import (
	"testing"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestRejoinRevisesIncident(t *testing.T) {
	failover := &witnessv1.Event{
		Kind: "PROCEDURE_DONE", PairName: "sales", Procedure: "f1", Cause: "failover to db2 done: no loss is known",
		Request: `{"kind":"failover","outage_ms":3000,"rto_ms":9000,"unexamined":true}`,
	}
	const corrected = `{"kind":"failover","outage_ms":3000,"loss_more":true}`
	for name, tt := range map[string]struct {
		kind, pair, figures string
		result              string
		unexamined          bool
	}{
		"confirmed":      {"LOSS_CHECKED", "sales", `{"kind":"failover","outage_ms":3000}`, "met", false},
		"corrected":      {"COMMITS_SAVED", "sales", corrected, "not known", false},
		"harmless":       {"COMMITS_SAVED", "sales", "", "met", true},
		"another pair's": {"COMMITS_SAVED", "orders", corrected, "met", true},
	} {
		got := view.IncidentsOf([]*witnessv1.Event{failover, {Kind: tt.kind, PairName: tt.pair, Request: tt.figures}})
		if len(got) != 1 || got[0].Result() != tt.result || got[0].Unexamined != tt.unexamined {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
