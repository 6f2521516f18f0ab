package admin

import (
	"fmt"
	"strings"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
)

func clusterMembers(all []leader.ClusterSnapshot) (members []pair.Member) {
	for _, c := range all {
		members = append(members, c.Members()...)
	}
	return members
}

func predictCluster(c leader.ClusterSnapshot, lost pair.Lost) *witnessv1.Prediction {
	return convert.FromClusterPrediction(c, c.Watch.Predict(c.Record, c.Now, lost))
}

// predictSelectedLoss is predictCluster for a loss that selectors describe. If they name a place, the fate is unknown
// where it depends on whether a node that has not reported is there.
func predictSelectedLoss(c leader.ClusterSnapshot, lost pair.Lost, byPlace bool) *witnessv1.Prediction {
	worst := lost
	unplaced := pair.HostID("")
	worst.Hosts = map[pair.HostID]bool{}
	for _, m := range c.Members() {
		worst.Hosts[m.Host] = lost.Hosts[m.Host]
		if byPlace && c.IsPlaceUnknown(m.Host) {
			worst.Hosts[m.Host] = true
			unplaced = m.Host
		}
	}
	p := predictCluster(c, lost)
	if p.GetFate() <= max(witnessv1.Fate_FATE_UNKNOWN, predictCluster(c, worst).GetFate()) { // worse fates sort first
		return p
	}
	return convert.FromClusterPrediction(c, pair.Prediction{Fate: pair.FateUnknown, Reason: pair.ReasonHostSilent,
		Detail: fmt.Sprintf("%s has not reported its place, and may be lost too", unplaced)})
}

// predictClusterLosses predicts the loss of each host, with the witness nodes that it runs, and then of the witness.
func predictClusterLosses(c leader.ClusterSnapshot, nodes []pair.Node) (losses []*witnessv1.ClusterLoss) {
	for _, m := range c.Members() {
		loss := pair.LoseNodes(nodes, nil, []pair.Member{m})
		lost := pair.Lost{Hosts: map[pair.HostID]bool{m.Host: true}, Leader: loss.Leader, Witness: loss.QuorumLost()}
		losses = append(losses, &witnessv1.ClusterLoss{Host: string(m.Host), Prediction: predictCluster(c, lost)})
	}
	return append(losses, &witnessv1.ClusterLoss{Prediction: predictCluster(c, pair.Lost{Witness: true})})
}

// checkColocation warns of each host whose loss would also cost the witness its quorum.
func checkColocation(c leader.ClusterSnapshot, nodes []pair.Node) (warnings []cluster.Warning) {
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
