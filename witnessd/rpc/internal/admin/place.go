package admin

import (
	"context"
	"slices"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/internal/convert"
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
