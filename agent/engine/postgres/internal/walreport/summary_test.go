//go:build linux

package walreport

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/internal/discard"
)

func TestTextWithoutDivergence(t *testing.T) {
	var s Summary
	if text := s.Text(WholeText); strings.Contains(text, "ACKNOWLEDGED") {
		t.Errorf("nothing was discarded, but the text is:\n%s", text)
	}
	s.MarkIncomplete("unreadable")
	if text := s.Text(WholeText); !strings.Contains(text, "POSSIBLY ACKNOWLEDGED") {
		t.Errorf("the WAL is unknown, but the text is:\n%s", text)
	}
}

func TestIncompleteSummaryWarns(t *testing.T) {
	s := Summary{Discarded: Discarded{Bytes: 100, Committed: 1, Unacknowledged: true, Incomplete: "not compared"}}
	verdict, text := KeptDir{Summary: s, Known: true}.Verdict(), s.Text(WholeText)
	if verdict != discard.SaveAndWarn || !strings.Contains(text, "POSSIBLY ACKNOWLEDGED") {
		t.Errorf("earlier commits are unknown, but the verdict is %v and the text is:\n%s", verdict, text)
	}
	if !strings.Contains(text, "synchronous_commit") {
		t.Errorf("the text omits that a session can commit without waiting:\n%s", text)
	}
}

func TestKeptOnlyCopy(t *testing.T) {
	for _, test := range []struct {
		k    KeptDir
		want bool
	}{
		{KeptDir{}, true},
		{KeptDir{Known: true}, false},
		{KeptDir{Known: true, Summary: Summary{Discarded: Discarded{Unfinished: 1}}}, false},
		{KeptDir{Known: true, Summary: Summary{Discarded: Discarded{Committed: 1}}}, true},
		{KeptDir{Known: true, Summary: Summary{Discarded: Discarded{Incomplete: "not read"}}}, true},
		{KeptDir{Known: true, Summary: Summary{Transactions: []transaction{{Outcome: outcomePrepared}}}}, true},
	} {
		if got := test.k.OnlyCopy(); got != test.want {
			t.Errorf("%+v: %v", test.k, got)
		}
	}
}
