package admin

import (
	"fmt"
	"strings"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/internal/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/internal/convert"
)

func clusterMembers(all []arbiter.ClusterSnapshot) (members []pair.Member) {
	for _, c := range all {
		members = append(members, c.Members()...)
	}
	return members
}

func predictCluster(c arbiter.ClusterSnapshot, lost pair.Lost) *witnessv1.Prediction {
	return convert.FromClusterPrediction(c, c.Watch.Predict(c.Record, c.Now, lost))
}

// predictClusterLosses predicts the loss of each host, with the witness nodes that it runs, and then of the witness.
func predictClusterLosses(c arbiter.ClusterSnapshot, nodes []pair.Node) (losses []*witnessv1.ClusterLoss) {
	for _, m := range c.Members() {
		loss := pair.LoseNodes(nodes, nil, []pair.Member{m})
		lost := pair.Lost{Hosts: map[pair.HostID]bool{m.Host: true}, Leader: loss.Leader, Witness: loss.QuorumLost()}
		losses = append(losses, &witnessv1.ClusterLoss{Host: string(m.Host), Prediction: predictCluster(c, lost)})
	}
	return append(losses, &witnessv1.ClusterLoss{Prediction: predictCluster(c, pair.Lost{Witness: true})})
}

// checkColocation warns of each host whose loss would also cost the witness its quorum.
func checkColocation(c arbiter.ClusterSnapshot, nodes []pair.Node) (warnings []cluster.Warning) {
	for _, m := range c.Members() {
		if loss := pair.LoseNodes(nodes, nil, []pair.Member{m}); len(loss.Nodes) > 0 && loss.QuorumLost() {
			warnings = append(warnings, cluster.Warning{
				Code: "witness_colocated", Host: m.Host, NotReady: true,
				Text: fmt.Sprintf("%s also runs witness node %s, without which the witness has no quorum and gives no vote",
					m.Host, strings.Join(loss.Nodes, " and ")),
				Remedy: "run a majority of the witness's nodes on other machines; see witnessctl status",
			})
		}
	}
	return warnings
}
