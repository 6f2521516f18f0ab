package admin

import (
	"strings"
	"testing"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
)

func TestSiteQuorum(t *testing.T) {
	r := pair.Record{
		Members: [2]pair.Member{{Host: "a", Place: "site=north"}, {Host: "b", Place: "site=north"}},
		Replicas: &pair.Replicas{
			{Member: pair.Member{Host: "spare", Place: "site=south"}, Spare: true},
			{Member: pair.Member{Host: "reader", Place: "site=west"}},
		},
	}
	for sites, want := range map[string]pair.Reason{
		"north south west":             "",
		"west west west":               "",
		"north north south south west": "",
		"north north south":            pair.ReasonWitnessLost,
		"north south south":            pair.ReasonWitnessLost,
		"north north south west":       pair.ReasonWitnessLost,
		"north south nonvoter":         pair.ReasonWitnessLost,
		"north south none":             pair.ReasonBadSpec,
		"north south down":             apierr.ReasonNodeUnreachable,
	} {
		var nodes []*witnessv1.NodeStatus
		for site := range strings.FieldsSeq(sites) {
			n := &witnessv1.NodeStatus{Voter: site != "nonvoter", Reachable: site != "down"}
			if site != "none" {
				n.Place = []string{"site=" + site}
			}
			nodes = append(nodes, n)
		}
		if bad := checkSiteQuorum(r, nodes); (bad == nil) != (want == "") || bad != nil && bad.Reason != want {
			t.Errorf("nodes in %s: %v, want %q", sites, bad, want)
		}
	}
}
