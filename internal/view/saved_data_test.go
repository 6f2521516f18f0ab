package view_test

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// Scripts that wait for an armed pair must finish after a forced failover, but its operator must see the loss.
func TestSavedCommitsPutNoPairAtRisk(t *testing.T) {
	p := nodetest.ServedPair("sales")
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

// After a site failover, the former primary is a replica, and the pair is outside its preferred site.
func TestSavedCommitsOfReplicaComeFirst(t *testing.T) {
	p := nodetest.ServedPair("sales")
	p.Condition = &witnessv1.Condition{
		Service: witnessv1.ServiceState_SERVICE_STATE_SERVING, Protection: witnessv1.ProtectionState_PROTECTION_STATE_READY,
		Warnings: []*witnessv1.Warning{
			{Host: "db1", Code: "outside_sites", Severity: witnessv1.Severity_SEVERITY_WARNING, Text: "not in the north"},
		},
	}
	former := nodetest.ServedPair("other").GetHosts()[1]
	former.Host = "db3"
	former.GetReport().GetEngine().Warnings = []*witnessv1.Warning{
		{Host: "db3", Code: "saved_data", Severity: witnessv1.Severity_SEVERITY_CRITICAL, Text: "23 commits are saved"},
	}
	p.Replicas = []*witnessv1.ReplicaState{{Host: former, Replicating: true}}
	s, why := view.StateOf(p), view.Diagnose(p, nil).Why
	if s.Word != "armed" || !strings.Contains(s.Note, "23 commits") || !strings.HasPrefix(why, "CRITICAL from db3") {
		t.Errorf("state %+v, because %q", s, why)
	}
	if !strings.Contains(s.Note, "not in the north") {
		t.Errorf("the loss hides other trouble: %q", s.Note)
	}

	p.Condition.Activities = []*witnessv1.Activity{{Kind: witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE, Background: true}}
	if note := view.StateOf(p).Note; !strings.Contains(note, "23 commits") {
		t.Errorf("a replica's reclone hides the loss: %q", note)
	}
}
