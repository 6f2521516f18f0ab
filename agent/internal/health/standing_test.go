package health

import (
	"slices"
	"testing"

	"github.com/witnessd/witnessd/agent/hold"
)

func TestFailedCheckTakesNoFindingBack(t *testing.T) {
	const async, damaged, failed = "commits_not_synchronous", "standby_damaged", "check_failed"
	var s standingWarnings
	for i, step := range []struct {
		run, refused string
		seen, want   []string
	}{
		{"1", "", []string{async, "disk_slow"}, []string{async, "disk_slow"}},
		{"1", "", []string{failed}, []string{failed, async}},
		{"1", "a lock", nil, []string{async}},
		{"1", "", []string{async, failed}, []string{async, failed}},
		{"1", "", []string{damaged}, []string{damaged}},
		{"1", "a lock", nil, []string{damaged}},
		{"2", "", []string{failed}, []string{failed}},
	} {
		e := hold.Observation{Run: step.run, Refused: step.refused}
		for _, code := range step.seen {
			e.Warnings = append(e.Warnings, hold.Warning{Code: code, Severity: hold.SeverityCritical})
		}
		s.complete(&e)
		if !slices.EqualFunc(e.Warnings, step.want, func(w hold.Warning, code string) bool { return w.Code == code }) {
			t.Errorf("step %d: got %v, want %v", i, e.Warnings, step.want)
		}
	}
}
