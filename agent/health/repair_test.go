package health

import (
	"errors"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
)

func TestLastRungNamesCauseAndCommand(t *testing.T) {
	cause := errors.New("the cause")
	damaged, blocked := supervisor.RepairAttempt{CopyAtFault: true}.AskOperator(cause), supervisor.RepairAttempt{}.AskOperator(cause)
	var m Monitor
	for _, step := range []struct {
		name          string
		result        error
		primary       string
		primaryServes bool
		command       string
	}{
		{"damaged", damaged, "db1", true, "witnessctl pair reclone sales --host db2"},
		{"it keeps commits", errors.Join(cause, engine.ErrKeepsCommits), "db1", true, "pair reclone sales --host db2"},
		{"blocked", blocked, "db1", true, "witness-agent doctor on db2"},
		{"the primary is down", blocked, "db1", false, ""},
		{"promoted meanwhile", damaged, "db2", true, ""},
		{"on a lower rung", cause, "db1", true, ""},
		{"repaired", nil, "db1", true, ""},
	} {
		m.NoteResult(step.result)
		s := &lease.State{Self: "db2", File: lease.File{Pair: "id", Name: "sales", Primary: step.primary}}
		got := m.findRepairWarnings(s, step.primaryServes)
		if step.command == "" && len(got) == 0 {
			continue
		}
		if step.command == "" || len(got) != 1 || !strings.Contains(got[0].Text, "the cause") ||
			!strings.HasSuffix(got[0].Remedy, step.command) {
			t.Errorf("%s: got %v, want the command %q", step.name, got, step.command)
		}
	}

	m.warnings.repair = describeLastRung(damaged, "sales", "db2")
	var seen lease.Observation
	seen.Warnings = []lease.Warning{warning.CopyDamaged.With("a file is lost", "wait")}
	if got := m.WithWarnings(seen).Warnings[0].Remedy; !strings.Contains(got, "reclone") {
		t.Errorf("on the last rung, the remedy for the damage is %q", got)
	}

	m.NoteResult(blocked)
	m.RecordObservation(lease.Observation{Following: true})
	if got := m.findRepairWarnings(&lease.State{Self: "db2", File: lease.File{Pair: "id"}}, true); len(got) > 0 {
		t.Errorf("a standby that replicates again: %v", got)
	}
}
