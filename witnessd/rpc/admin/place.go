package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
)

// SharedPlaces queries all nodes and returns the failure domains that they share.
func (s *Service) SharedPlaces(ctx context.Context) []*witnessv1.SharedPlace {
	return sharedPlaces(s.queryNodes(ctx))
}

// sharedPlaces returns the failure domains that contain two or more nodes. A site counts only if there are nodes
// at other sites, and they are not a majority.
func sharedPlaces(nodes []*witnessv1.NodeStatus) []*witnessv1.SharedPlace {
	sited := 0
	for _, n := range nodes {
		if slices.ContainsFunc(n.GetPlace(), pair.IsSite) {
			sited++
		}
	}
	var shared []*witnessv1.SharedPlace
	for _, n := range nodes {
		for _, text := range n.GetPlace() {
			s := &witnessv1.SharedPlace{Place: text}
			for _, other := range nodes {
				if n == other || convert.ToPlace(n.GetPlace()).Shares(convert.ToPlace(other.GetPlace()), text) {
					s.Nodes = append(s.Nodes, other.GetId())
				}
			}
			many := len(s.GetNodes()) > 1
			if pair.IsSite(text) {
				many = len(s.GetNodes()) < sited && len(nodes)-len(s.GetNodes()) <= len(nodes)/2
			}
			if many && s.GetNodes()[0] == n.GetId() { // list each place once
				shared = append(shared, s)
			}
		}
	}
	return shared
}

// checkSiteQuorum refuses site failover unless the witness survives the loss of each site that takes part in it.
// Without a quorum, the loss of the primary's site promotes no host, and that of the standby's stops the primary.
func checkSiteQuorum(r pair.Record, nodes []*witnessv1.NodeStatus) *pair.Refusal {
	voters := 0
	bySite := map[string]int{}
	for _, n := range nodes {
		site := convert.ToPlace(n.GetPlace()).Site()
		switch {
		case !n.GetVoter():
			continue
		case !n.GetReachable():
			return &pair.Refusal{Reason: apierr.ReasonNodeUnreachable, Do: "start that node, and retry",
				Detail: "site failover depends on the site of every node, and " + n.GetId() + " is unreachable"}
		case site == "":
			return &pair.Refusal{Reason: pair.ReasonBadSpec, Do: "set place.site in each node's configuration",
				Detail: "site failover depends on the site of every node, and " + n.GetId() + " has none"}
		}
		voters++
		bySite[site]++
	}
	for _, m := range r.Hosts() {
		if c, isReplica := r.Replicas.Find(m.Host); isReplica && !c.Spare {
			continue
		}
		if site := m.Place.Site(); voters-bySite[site] <= voters/2 {
			return &pair.Refusal{Reason: pair.ReasonWitnessLost, Do: "move a node to a third site, or fail over by command",
				Detail: fmt.Sprintf("the witness would lose its quorum with %s, which has %d of its %d voters", site,
					bySite[site], voters)}
		}
	}
	return nil
}

// placesRetryInterval keeps a node whose API does not respond from delaying every read.
const placesRetryInterval = 10 * time.Second

// learnNodePlaces queries the nodes if a pair has site failover, whose readiness depends on their sites, and the place
// of a running node is unknown. It reports whether it did.
func (s *Service) learnNodePlaces(ctx context.Context, all []leader.PairSnapshot) bool {
	if s.Uptime() < time.Duration(s.placesRetry.Load()) ||
		!slices.ContainsFunc(all, func(l leader.PairSnapshot) bool { return l.Record.Policy.SiteLimit > 0 }) ||
		!slices.ContainsFunc(s.Nodes(), func(n pair.Node) bool { return n.Up && n.Place == "" }) {
		return false
	}
	s.queryNodes(ctx)
	s.placesRetry.Store(int64(s.Uptime() + placesRetryInterval))
	return true
}
