package view_test

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/cmd/witnessctl/nodetest"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Scripts that wait for an armed pair must finish after a forced failover, but its operator must see the loss.
func TestSavedCommitsPutNoPairAtRisk(t *testing.T) {
	p := nodetest.Pair("sales")
	e := p.GetHosts()[1].GetReport().GetEngine()
	e.Warnings = []*witnessv1.Warning{
		{Host: "db2", Code: "saved_data", Severity: witnessv1.Severity_SEVERITY_CRITICAL, Text: "23 commits are saved"},
	}
	if s := view.StateOf(p); view.Critical(p) != "" || s.Word != "armed" || !strings.Contains(s.Note, "23 commits") {
		t.Errorf("critical %q, state %+v", view.Critical(p), s)
	}
	e.Warnings = append(e.Warnings,
		&witnessv1.Warning{Host: "db2", Code: "clients_locked_out", Severity: witnessv1.Severity_SEVERITY_CRITICAL, Text: "no rule"})
	if got := view.Critical(p); got != "db2: no rule" {
		t.Errorf("got %q, want the other warning", got)
	}
}
