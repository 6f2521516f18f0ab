package view_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestStatusShowsNodeProblems(t *testing.T) {
	for _, c := range []struct {
		nodes                int
		critical, unreliable bool
		mayFail              int
		level                view.Level
	}{
		{nodes: 3, mayFail: 1, level: view.Fine},
		{nodes: 3, critical: true, mayFail: 1, level: view.Problem},
		{nodes: 3, unreliable: true, mayFail: 0, level: view.Attention},
		{nodes: 5, unreliable: true, mayFail: 1, level: view.Attention},
		{nodes: 2, unreliable: true, mayFail: 0, level: view.Attention},
	} {
		s := &witnessv1.GetStatusResponse{Node: "n1", Leader: "n1", Ready: true}
		for i := range c.nodes {
			s.Nodes = append(s.Nodes, &witnessv1.NodeStatus{Id: fmt.Sprint("n", i+1), Voter: true, Reachable: true,
				Leader: i == 0, Participation: witnessv1.Participation_PARTICIPATION_ACTIVE})
		}
		s.Nodes[1].Problems = []*witnessv1.NodeProblem{
			{Text: "has a bad disk", Remedy: "replace it", Critical: c.critical, Unreliable: c.unreliable},
		}
		got := view.View{Zone: time.UTC}.Status(s, false)
		marked := regexp.MustCompile(`(?m)^! +(n\d)`).FindAllStringSubmatch(got, -1)
		if len(marked) != 1 || marked[0][1] != "n2" || !strings.Contains(got, "n2 has a bad disk; replace it") ||
			strings.Contains(got, "may fail") != (c.mayFail > 0) {
			t.Errorf("%+v: got\n%s", c, got)
		}
		if voters := view.Voters(s); voters.MayFail() != c.mayFail || !voters.HasQuorum() {
			t.Errorf("%+v: %d may fail, quorum %t", c, voters.MayFail(), voters.HasQuorum())
		}
		if d := view.DiagnoseWitness(s); d.Level != c.level {
			t.Errorf("%+v: diagnosis %+v", c, d)
		}
	}
}
