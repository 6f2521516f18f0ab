package view_test

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func TestPausedPairShowsSavedData(t *testing.T) {
	for _, code := range []string{"saved_data", "diverged_data_kept"} {
		p := nodetest.ServedPair("sales", nodetest.Paused)
		p.Hosts[1].Report.Engine.Warnings = []*witnessv1.Warning{{Host: "db2", Code: code, Text: "23 commits are saved"}}
		if s := view.StateOf(p); !strings.HasSuffix(s.Note, "(ann@desk); db2: 23 commits are saved") {
			t.Errorf("%s: %+v", code, s)
		}
	}
}

func TestChoicesNameMirrorWithUnknownEnd(t *testing.T) {
	p := nodetest.ServedPair("sales", nodetest.OlderPrimary)
	p.Copies[0].Promotable, p.Copies[0].Exact, p.Copies[0].Uncertain = false, false, "db3"
	p.Copies = append([]*witnessv1.CopyState{{Host: "db3", Promotable: true}}, p.GetCopies()...)
	p.Advice.Steps[1].Host = "db3"
	if got := view.Options(p); !strings.Contains(got[len(got)-2].Text, "db2 cannot tell where its data ends") {
		t.Errorf("the promotion of db3 does not name db2: %q", got)
	}
}
