package pair_test

import (
	"testing"

	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestUnreliableVoterCountsOnlyToday(t *testing.T) {
	nodes := []pair.Node{
		{ID: "w1", Voter: true, Up: true}, {ID: "w2", Voter: true, Up: true},
		{ID: "w3", Voter: true, Up: true, Unreliable: true},
	}
	if l := pair.LoseNodes(nodes, nil, nil); l.Left != 3 {
		t.Errorf("without a loss: %+v", l)
	}
	if l := pair.LoseNodes(nodes, []string{"w1"}, nil); !l.QuorumLost() {
		t.Errorf("without w1: %+v", l)
	}
}
