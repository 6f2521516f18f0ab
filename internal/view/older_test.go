package view_test

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/cmd/witnessctl/nodetest"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestPausedPairShowsSavedData(t *testing.T) {
	for _, code := range []string{"saved_data", "diverged_data_kept"} {
		p := nodetest.Pair("sales", nodetest.Paused)
		p.Hosts[1].Report.Engine.Warnings = []*witnessv1.Warning{{Host: "db2", Code: code, Text: "23 commits are saved"}}
		if s := view.StateOf(p); !strings.HasSuffix(s.Note, "(ann@desk); db2: 23 commits are saved") {
			t.Errorf("%s: %+v", code, s)
		}
	}
}

func TestChoicesIncludeUnpromotableBestCopy(t *testing.T) {
	p := nodetest.Pair("sales", nodetest.OlderPrimary)
	p.Copies[0].Promotable, p.Hosts[1].Report.Engine.NotPromotable = false, "it has rebooted"
	if got := view.Options(p); len(got) != 3 || !strings.HasSuffix(got[1].Text, "it has rebooted") {
		t.Errorf("no choice keeps the data of db2: %q", got)
	}
}

func TestChoicesIncludeCopyWithoutData(t *testing.T) {
	p := nodetest.Pair("sales", nodetest.OlderPrimary)
	p.Copies[0].Promotable, p.Hosts[1].Report.Engine.SystemId = false, ""
	p.Copies[0], p.Copies[1] = p.GetCopies()[1], p.GetCopies()[0]
	if got := view.Options(p); len(got) != 3 || !strings.HasPrefix(got[1].Text, "check the data disk of db2") {
		t.Errorf("no choice looks for the data of db2: %q", got)
	}
}

func TestChoicesNameMirrorWithUnknownEnd(t *testing.T) {
	p := nodetest.Pair("sales", nodetest.OlderPrimary)
	p.Copies[0].Promotable, p.Copies[0].Exact, p.Copies[0].Uncertain = false, false, "db3"
	p.Copies = append([]*witnessv1.CopyState{{Host: "db3", Promotable: true}}, p.GetCopies()...)
	if got := view.Options(p); !strings.Contains(got[len(got)-2].Text, "db2 cannot tell where its data ends") {
		t.Errorf("the promotion of db3 does not name db2: %q", got)
	}
}
