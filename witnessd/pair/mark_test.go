package pair_test

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestRejoinCorrectsTheLoss: "lost nothing" stands only while the saved commits are proved to be unacknowledged.
func TestRejoinCorrectsTheLoss(t *testing.T) {
	for _, proved := range []bool{true, false} {
		l := armedLeader(t)
		for _, b := range []pair.Body{
			pair.Promote{To: "b", Procedure: "f1", Impact: &pair.Impact{}}, pair.EndProcedure{ID: "f1", Done: true},
		} {
			if bad := l.applyCommand(b); bad != nil {
				t.Fatal(bad)
			}
		}
		l.sendReports("a", "b")
		l.step(pair.HooksReported{Host: "a", Start: "1", Hooks: []pair.Hook{{Sequence: 1, Event: "diverged", OK: proved}}})
		last := l.facts[len(l.facts)-1]
		if last.Kind != pair.FactCommitsSaved || strings.Contains(last.Cause, "Correction") == proved ||
			l.r.Cost.LossMore == proved || strings.Contains(l.r.Last.Detail, "lost nothing") != proved {
			t.Errorf("proved %t: event %q, cost %+v, outcome %q", proved, last.Cause, l.r.Cost, l.r.Last.Detail)
		}
	}
}
