package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/planner"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
)

// nodeContactTimeout is how long the leader may have had no contact with a node that counts as up.
const nodeContactTimeout = 2 * time.Second

// ListPredictions predicts the effect on each pair and cluster of losing the given hosts and nodes now.
func (s *Service) ListPredictions(
	ctx context.Context, req *witnessv1.ListPredictionsRequest,
) (*witnessv1.ListPredictionsResponse, error) {
	all, err := s.readPairs(ctx, "")
	if err != nil {
		return nil, err
	}
	all = s.visiblePairs(ctx, all)
	clusters, err := s.readAnyClusters(ctx)
	if err != nil {
		return nil, err
	}
	clusterHosts := clusterMembers(clusters)
	nodes := s.toNodes(s.confirmNodes(ctx, ""))
	view := s.observeFleet(ctx)
	byPlace := planner.SelectsPlace(view, req.GetLost())
	nodePlaces := make(map[string][]string, len(nodes))
	var named []string
	for _, n := range nodes {
		nodePlaces[n.ID] = n.Place.Texts()
		if byPlace && n.Up && n.PlaceUnknown { // it votes, and may be there
			named = append(named, n.ID)
		}
	}
	hosts, bad := planner.SelectLost(view, req.GetLost(), all, clusterHosts, nodePlaces)
	if bad != nil {
		return nil, s.Refuse(bad, "")
	}
	done, err := s.acquireListSlot(ctx, "")
	if err != nil {
		return nil, err
	}
	defer done()
	m := &witnessv1.ListPredictionsResponse{AsOf: s.asOf(false)}
	l := pair.Lost{Hosts: map[pair.HostID]bool{}}
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		if host, ok := strings.CutPrefix(name, planner.HostPrefix); ok {
			m.Hosts = append(m.Hosts, host)
			l.Hosts[pair.HostID(host)] = true
		} else {
			named = append(named, strings.TrimPrefix(name, planner.NodePrefix))
		}
	}
	members := slices.DeleteFunc(clusterHosts, func(m pair.Member) bool { return !l.Hosts[m.Host] })
	for _, live := range all {
		members = append(members, l.Members(live.Record)...)
	}
	loss := pair.LoseNodes(nodes, named, members)
	m.Nodes = loss.Nodes
	m.VotersLeft = uint32(loss.Left)
	m.VotersNeeded = uint32(loss.Needed)
	l.Leader, l.Witness = loss.Leader, loss.QuorumLost()
	for _, live := range all {
		p := convert.FromPrediction(live.Record, pair.Predict(live.Record, live.Watch, live.Now, l))
		if c, drained := s.Ledger.Drain(pair.HostID(p.GetHost())); drained && p.GetFate() == witnessv1.Fate_FATE_MOVES {
			note := p.GetHost() + " is drained (" + c.Why() + "), but still takes over"
			if live.Record.Replicas != nil && p.GetDetail() != "" { // it names the spare, or the loss
				note += "; " + p.GetDetail()
			}
			p.Detail = note
		}
		m.Pairs = append(m.Pairs, p)
	}
	for _, c := range clusters {
		m.Clusters = append(m.Clusters, predictSelectedLoss(c, l, byPlace))
	}
	byFate := func(x, y *witnessv1.Prediction) int { return cmp.Compare(x.GetFate(), y.GetFate()) }
	slices.SortStableFunc(m.GetPairs(), byFate)
	slices.SortStableFunc(m.GetClusters(), byFate)
	return m, nil
}

// machine is where a node runs, as that node reports it.
type machine struct {
	place pair.Place
	names []string
}

// toNodes converts the nodes, and adds where they ran when they were last queried.
func (s *Service) toNodes(list []*witnessv1.NodeStatus) []pair.Node {
	nodes := make([]pair.Node, len(list))
	for i, n := range list {
		stored, known := s.machines.Load(n.GetId())
		m, _ := stored.(machine)
		nodes[i] = pair.Node{
			ID: n.GetId(), Addresses: []string{n.GetRaftAddress(), n.GetApiAddress()},
			Voter: n.GetVoter(), Leader: n.GetLeader(), Up: isParticipating(n),
			MachineNames: m.names, Place: m.place, PlaceUnknown: !known, Unreliable: s.reliability.IsUnreliable(n.GetId()),
		}
	}
	return nodes
}

// RefreshNodes queries the nodes, so that [Service.Nodes] knows their machines.
func (s *Service) RefreshNodes(ctx context.Context) { s.queryNodes(ctx) }

// isParticipating reports whether a node is up, by its probed participation or else by the leader's last contact.
func isParticipating(n *witnessv1.NodeStatus) bool {
	if n.GetParticipation() != witnessv1.Participation_PARTICIPATION_UNSPECIFIED {
		return n.GetParticipation() == witnessv1.Participation_PARTICIPATION_ACTIVE
	}
	return n.GetLeader() || (n.GetLastContact() != nil && n.GetLastContact().AsDuration() < nodeContactTimeout)
}

// Nodes returns the nodes as the leader knows them from Raft. It makes no calls, so the leader may wait for it.
func (s *Service) Nodes() []pair.Node {
	return s.toNodes(s.listMembers(s.Group.Status()))
}
