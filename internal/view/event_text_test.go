package view_test

import (
	"cmp"
	"testing"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestCauseRewordsStoredText(t *testing.T) {
	const own = "two-step release: v7 was released and failed"
	for _, tt := range []struct{ kind, text, want string }{
		{"PROMOTED", "db1 stopped and released epoch 7", "db1 stopped and stepped down in epoch 7"},
		{"PRIMARY_DOWN", "db1 is down; no failover: pair is exposed: the mirror may lack acknowledged commits",
			"db1 is down; no failover, because the mirror may lack acknowledged commits"},
		{"MODE_CHANGED", "mode is now manual: " + own, "mode is now paused: " + own},
		{"PROCEDURE_FAILED", "step release: canceled by ann: " + own, "step demote: canceled by ann: " + own},
		{"DRILL_FAILED", "db2 is drained (" + own + ")", ""},
		{"PROCEDURE_DONE", "mirror db1 replaced by replica db3: " + own, ""},
		{"PROCEDURE_STARTED", own, ""},
		{"HOOK_FAILED", own, ""},
		{"CAMPAIGN_DONE", own, ""},
		{"A_LATER_KIND", own, ""},
	} {
		got := view.Cause(&witnessv1.Event{Kind: tt.kind, Cause: tt.text})
		if want := cmp.Or(tt.want, tt.text); got != want {
			t.Errorf("%s: got %q, want %q", tt.kind, got, want)
		}
	}
}
