package view_test

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestChangesAreShownOnce: an audit record is shown unless a displayed event describes the same change.
func TestChangesAreShownOnce(t *testing.T) {
	audit := func(call, outcome string, basedOn, revision uint64) *witnessv1.Event {
		return &witnessv1.Event{Kind: "CHANGE", Pair: "p", Call: call, Outcome: outcome, BasedOn: basedOn,
			Revision: revision, From: "10.0.0.9", By: "user ann (admin)", Cause: call + ": " + outcome}
	}
	events := []*witnessv1.Event{
		{Kind: "PROCEDURE_STARTED", Pair: "p", Revision: 6, By: "ann", Cause: "switchover"},
		{Kind: "PROMOTED", Pair: "p", Revision: 7, By: "ann", Cause: "promoted"},
		audit("SetLabels", "OK", 5, 7),
		audit("Switchover", "OK", 5, 7),
		audit("Resume", "OK", 7, 7),
		audit("Configure", "OK", 9, 10),
	}
	var causes []string
	for _, e := range new(view.Changes).Merge(events...) {
		causes = append(causes, view.Cause(e)+"|"+e.GetFrom())
	}
	want := "switchover|10.0.0.9 promoted| SetLabels: OK|10.0.0.9 Resume: OK|10.0.0.9 " +
		"Configure from 10.0.0.9: passed on to the hosts, which may refuse it|10.0.0.9"
	if got := strings.Join(causes, " "); got != want || events[0].GetFrom() != "" {
		t.Errorf("shown: %s", got)
	}
}
