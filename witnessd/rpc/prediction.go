package rpc

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	maxSelectors   = 1000 // per request
	maxListedNames = 5    // names that a refusal lists
	// nodeContactTimeout is how long the leader may have had no contact with a node that counts as up.
	nodeContactTimeout = 2 * time.Second
)

// ListPredictions predicts the effect on each pair of losing the given hosts and nodes now.
func (a adminService) ListPredictions(
	ctx context.Context, req *witnessv1.ListPredictionsRequest,
) (*witnessv1.ListPredictionsResponse, error) {
	all, err := a.readPairs(ctx, "")
	if err != nil {
		return nil, err
	}
	all = a.visiblePairs(ctx, all)
	nodes := witnessService{Server: a.Server}.queryNodes(ctx)
	hosts, bad := chosen(req.GetLost(), all, nodes)
	if bad != nil {
		return nil, a.refused(bad, "")
	}
	done, err := a.acquireListSlot(ctx, "")
	if err != nil {
		return nil, err
	}
	defer done()
	m := &witnessv1.ListPredictionsResponse{AsOf: a.asOf(false)}
	l := pair.Lost{Hosts: map[pair.HostID]bool{}}
	var named []string
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		if host, ok := strings.CutPrefix(name, hostIs); ok {
			m.Hosts = append(m.Hosts, host)
			l.Hosts[pair.HostID(host)] = true
		} else {
			named = append(named, strings.TrimPrefix(name, nodeIs))
		}
	}
	var members []pair.Member
	for _, live := range all {
		members = append(members, l.Members(live.Record)...)
	}
	loss := pair.LoseNodes(toNodes(nodes), named, members)
	m.Nodes, m.VotersLeft, m.VotersNeeded = loss.Nodes, uint32(loss.Left), uint32(loss.Needed)
	l.Leader, l.Witness = loss.Leader, loss.QuorumLost()
	for _, live := range all {
		p := fromPrediction(live.Record, pair.Predict(live.Record, live.Watch, live.Now, l))
		if c, drained := a.ledger.Drain(live.Record.Mirror); drained && p.GetFate() == witnessv1.Fate_FATE_MOVES {
			p.Detail = string(live.Record.Mirror) + " is drained (" + c.Why() + "), but still takes over"
		}
		m.Pairs = append(m.Pairs, p)
	}
	slices.SortStableFunc(m.GetPairs(), func(a, b *witnessv1.Prediction) int {
		return cmp.Compare(a.GetFate(), b.GetFate())
	})
	return m, nil
}

func toNodes(list []*witnessv1.NodeStatus) []pair.Node {
	nodes := make([]pair.Node, len(list))
	for i, n := range list {
		nodes[i] = pair.Node{ID: n.GetId(), Addresses: []string{n.GetRaftAddress(), n.GetApiAddress()},
			Voter: n.GetVoter(), Leader: n.GetLeader(), Up: isParticipating(n)}
	}
	return nodes
}

// isParticipating reports whether a node is up, by its probed participation or else by the leader's last contact.
func isParticipating(n *witnessv1.NodeStatus) bool {
	if n.GetParticipation() != witnessv1.Participation_PARTICIPATION_UNSPECIFIED {
		return n.GetParticipation() == witnessv1.Participation_PARTICIPATION_ACTIVE
	}
	return n.GetLeader() || n.GetLastContact() != nil && n.GetLastContact().AsDuration() < nodeContactTimeout
}

// Nodes returns the nodes as the leader knows them from Raft. It makes no calls, so the arbiter may wait for it.
func (s *Server) Nodes() []pair.Node {
	status := s.group.Status()
	status.DiskFree = nil // a stalled disk must not block the caller
	return toNodes(witnessService{Server: s}.listMembers(status))
}

// Prefixes that select a machine by name. No configured place may use these keys.
const (
	hostIs = "host="
	nodeIs = "node="
)

// chosen resolves selectors such as site=north to a set of host=NAME and node=NAME. nodes holds each node's place
// by id. A selector without a match is refused, because a typo would otherwise yield a reassuring result.
func chosen(
	lost []string, all []arbiter.Live, nodes []*witnessv1.NodeStatus,
) (map[string]bool, *pair.Refusal) {
	if len(lost) == 0 || len(lost) > maxSelectors {
		return nil, badRequest("specify hosts, nodes or places, such as host=db1, node=n1, site=north",
			"%d hosts, nodes or places were specified; 1 to %d are allowed", len(lost), maxSelectors)
	}
	places, there := map[string]pair.Place{}, map[string][]string{} // by machine; machines by KEY=VALUE
	add := func(name string, place []string) {
		if _, known := places[name]; known {
			return // a host of several pairs
		}
		texts := append([]string{name}, place...)
		places[name] = toPlace(texts)
		for _, text := range texts {
			there[text] = append(there[text], name)
		}
	}
	for _, l := range all {
		for _, m := range l.Record.Members {
			add(hostIs+string(m.Host), m.Place.Texts())
		}
	}
	for _, n := range nodes {
		add(nodeIs+n.GetId(), n.GetPlace())
	}
	found := map[string]bool{}
	for _, where := range slices.Compact(slices.Sorted(slices.Values(lost))) {
		rarest := slices.MinFunc(strings.Split(where, "/"), func(a, b string) int { return len(there[a]) - len(there[b]) })
		sites, some := map[string]bool{}, false
		for _, name := range there[rarest] {
			if p := places[name]; p.In(where) {
				found[name], some, sites[p.Site()] = true, true, true
			}
		}
		delete(sites, "")
		switch {
		case !some:
			return nil, unknownPlace(where, slices.Sorted(maps.Keys(there)))
		case where == rarest && len(sites) > 1:
			list := slices.Sorted(maps.Keys(sites))
			return nil, badRequest("specify which: "+strings.Join(list[:min(len(list), maxListedNames)], "/"+where+", ")+
				"/"+where, "%s is ambiguous: it exists at %d sites", where, len(list))
		}
	}
	return found, nil
}

// unknownPlace refuses a selector without a match, and suggests known values of the same key.
func unknownPlace(where string, known []string) *pair.Refusal {
	key, _, _ := strings.Cut(where, "=")
	known = slices.DeleteFunc(known, func(text string) bool { return !strings.HasPrefix(text, key+"=") })
	do := "use KEY=VALUE: host=db7, node=w2, or a place from the machines' configurations"
	if len(known) > 0 {
		do = "known values: " + strings.Join(known[:min(len(known), maxListedNames)], ", ")
	}
	if more := len(known) - maxListedNames; more > 0 {
		do += fmt.Sprintf(" and %d more", more)
	}
	return badRequest(do, "no paired host or node matches %s", cutTo(oneLine(where), maxWord))
}

func fromPrediction(r pair.Record, p pair.Prediction) *witnessv1.Prediction {
	m := &witnessv1.Prediction{Pair: r.Name, Fate: witnessv1.Fate(p.Fate), Reason: string(p.Reason), Detail: p.Detail}
	switch p.Fate {
	case pair.FateServes:
		m.Host = string(r.Primary)
	case pair.FateMoves:
		m.Host, m.Outage = string(r.Mirror), durationpb.New(p.Outage)
	case pair.FateDown, pair.FateUnknown:
	}
	return m
}
