package ledger_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestUnconfirmedEpochChanges(t *testing.T) {
	command := func(id pair.ID, revision protocol.Revision, body pair.Body) []byte {
		return ledger.EncodeCommand(pair.Command{Pair: id, Revision: revision, Term: 1, Body: body})
	}
	promote, arm := command("p", 5, pair.Promote{}), pair.Arm{Host: "a"}
	for name, c := range map[string]struct {
		log  [][]byte
		want []int
	}{
		"last command":               {[][]byte{command("p", 4, arm), promote, ledger.EncodeRemoveNode("n1")}, []int{1}},
		"followed by its pair":       {[][]byte{promote, command("p", 6, arm)}, nil},
		"followed by a stale one":    {[][]byte{promote, command("p", 5, arm)}, []int{0}},
		"followed by one of another": {[][]byte{command("q", 1, arm), promote, command("q", 2, arm)}, []int{1}},
		"followed by two of another": {[][]byte{promote, command("q", 1, arm), command("q", 2, arm)}, nil},
		"removal":                    {[][]byte{command("p", 5, pair.Remove{})}, nil},
	} {
		got, err := ledger.UnconfirmedEpochChanges(c.log)
		if err != nil || !slices.Equal(slices.Sorted(maps.Keys(got)), c.want) {
			t.Errorf("%s: got %v, %v; want %v", name, got, err, c.want)
		}
	}
}
