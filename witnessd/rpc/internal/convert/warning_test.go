package convert

import (
	"fmt"
	"testing"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestNormalizeWarnings(t *testing.T) {
	for want, e := range map[string]*witnessv1.EngineState{
		"":                                     {},
		"db1 other SEVERITY_WARNING a; b\n":    {Warning: "a; b"},
		"db1 other SEVERITY_NOTICE old data\n": {Warning: "old data", OnlyKept: true},
		"db1 disk_2 SEVERITY_CRITICAL b\ndb1 other SEVERITY_WARNING a\n": {Warning: "a; b", Warnings: []*witnessv1.Warning{
			{Code: "Free text", Severity: 9, Host: "another", Text: "a"},
			{Code: "disk_2", Severity: witnessv1.Severity_SEVERITY_CRITICAL, Text: "b"},
		}},
	} {
		normalizeWarnings(e, "db1")
		normalizeWarnings(e, "db1") // a follower has done it before the leader does
		got := ""
		for _, w := range e.GetWarnings() {
			got += fmt.Sprintln(w.GetHost(), w.GetCode(), w.GetSeverity(), w.GetText())
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestWarningForRefusals(t *testing.T) {
	for want, e := range map[string]*witnessv1.EngineState{
		"":                    {Warning: "old data", OnlyKept: true},
		"of an earlier agent": {Warning: "of an earlier agent"},
		"no rule":             {Warning: "no rule (mend: c)", Warnings: []*witnessv1.Warning{{Text: "no rule", Command: "c"}}},
	} {
		normalizeWarnings(e, "db1")
		if got := toEngine(e).Warning; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A switchover, drill or campaign after a forced failover must not wait until the saved commits have been reviewed.
func TestSavedCommitsRefuseNothing(t *testing.T) {
	for _, code := range []string{"saved_data", "diverged_data_kept"} {
		w := &witnessv1.Warning{Code: code, Severity: witnessv1.Severity_SEVERITY_CRITICAL}
		if e := toEngine(&witnessv1.EngineState{Warnings: []*witnessv1.Warning{w}}); e.Critical+e.Warning != "" {
			t.Errorf("%s: got %+v", code, e)
		}
	}
}

func TestRejoinWarningsAreSeparate(t *testing.T) {
	for _, code := range []string{"rejoin_files", "rejoin_refused", "clone_source_unusable"} {
		e := toEngine(&witnessv1.EngineState{Warnings: []*witnessv1.Warning{{Code: code}, {Code: "restart_impossible"}}})
		if e.RejoinBlocked != code || e.Warning != "restart_impossible" {
			t.Errorf("%s: got %+v", code, e)
		}
	}
}
