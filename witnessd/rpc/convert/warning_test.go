package convert

import (
	"fmt"
	"testing"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestNormalizeWarnings(t *testing.T) {
	for want, e := range map[string]*witnessv1.EngineState{
		"": {},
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
	notice := &witnessv1.Warning{Text: "old data", Severity: witnessv1.Severity_SEVERITY_NOTICE}
	for want, w := range map[string]*witnessv1.Warning{"": notice, "no rule": {Text: "no rule", Command: "c"}} {
		e := &witnessv1.EngineState{Warning: "the joined text", Warnings: []*witnessv1.Warning{w}}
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

func TestOnlyHarmfulDifferencesStopDrills(t *testing.T) {
	for code, want := range map[string]string{"setting_differs": "", "setting_incompatible": "setting_incompatible"} {
		if e := toEngine(&witnessv1.EngineState{Warnings: []*witnessv1.Warning{{Code: code}}}); e.Warning != want {
			t.Errorf("%s: got %+v", code, e)
		}
	}
}

func TestRisksAreShownButRefuseNothing(t *testing.T) {
	const critical = witnessv1.Severity_SEVERITY_CRITICAL
	for name, c := range map[string]struct {
		risks  *witnessv1.Risks
		code   string
		atRisk bool
	}{
		"reported": {&witnessv1.Risks{Warnings: []*witnessv1.Warning{{Code: "agent_unreachable", Severity: critical}}},
			"agent_unreachable", true},
		"none yet": {&witnessv1.Risks{}, "", false},
	} {
		m := &witnessv1.PairReport{
			Pair: "id", Epoch: 1, Member: &witnessv1.Member{Host: "db1"}, Engine: &witnessv1.EngineState{}, Risks: c.risks,
		}
		for range 2 { // a heartbeat may repeat the previous message
			r, bad := toReport(m)
			if e := r.State.Engine; bad != nil || e.Critical != "" || e.Warning != "" || (e.Risk != "") != c.atRisk {
				t.Errorf("%s: got %+v, %v; want a risk: %t, and nothing else", name, e, bad, c.atRisk)
			}
			var shown string
			for _, w := range DisplayReport("id", r.State).GetEngine().GetWarnings() {
				shown += w.GetHost() + " " + w.GetCode()
			}
			if want := "db1 " + c.code; shown != want && (c.code != "" || shown != "") {
				t.Errorf("%s: shows %q, want the code %q", name, shown, c.code)
			}
		}
	}
}

func TestSickLinkOrCPUIsARiskThatRefusesNoSwitchover(t *testing.T) {
	for _, code := range []string{"link_lossy", "cpu_steal"} {
		w := &witnessv1.Warning{Code: code, Severity: witnessv1.Severity_SEVERITY_CRITICAL}
		r, bad := toReport(&witnessv1.PairReport{
			Pair: "id", Member: &witnessv1.Member{Host: "db1"}, Engine: &witnessv1.EngineState{Warnings: []*witnessv1.Warning{w}},
		})
		if e := r.State.Engine; bad != nil || e.Critical != "" || e.Risk != code {
			t.Errorf("%s: got %+v, %v", code, e, bad)
		}
	}
}

func TestOnlyListedChecksCountAsTimedOut(t *testing.T) {
	for code, want := range map[string]bool{"commit_stalled": true, "binlog_filter": false, "of_a_later_release": false} {
		warnings := []*witnessv1.Warning{{Code: "checks_stale", BlocksSwitchover: true}, {Code: code, NotReady: true}}
		if e := toEngine(&witnessv1.EngineState{Warnings: warnings}); e.OnlyTimedOut != want {
			t.Errorf("%s: got %+v", code, e)
		}
	}
}
