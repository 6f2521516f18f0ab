package raftstore

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// A leader opens Raft's connections itself, so it keeps its quorum behind a firewall that lets nothing in. Followers
// therefore check both of its ports, and the leader collects the results over its own connections.

// link records which ports of another node responded.
type link struct {
	Raft bool `json:"raft"`
	API  bool `json:"api"`
}

func (l link) works() bool { return l.Raft && l.API }

// stepDownRounds is the number of RPC timeouts for which a leader must be unreachable before it transfers
// leadership. It outlasts a report from before the leader started, and a brief overload.
const stepDownRounds = 3

// checkLinks checks other nodes, keeps the results for probes, and returns the reports of the nodes that answered.
func (s *Store) checkLinks(ctx context.Context) map[string]report {
	nodes := s.nodesToCheck()
	api := make([]bool, len(nodes))
	var checks sync.WaitGroup
	for i, node := range nodes {
		checks.Go(func() { api[i] = s.reachAPI(ctx, node.ID) == nil })
	}
	reports := s.network.probeAll(ctx, nodes)
	checks.Wait()
	links := make(map[string]link)
	for i, node := range nodes {
		r, answered := reports[node.ID]
		links[node.ID] = link{Raft: answered && !s.otherGroup(r, true), API: api[i]}
	}
	s.network.links.Store(&links)
	return reports
}

// nodesToCheck returns all other nodes on the leader. A follower checks the leader, and checks possible
// successors only after the leader has failed a check.
func (s *Store) nodesToCheck() []Server {
	leader, known := s.Leader()
	if !known {
		return nil
	}
	others := s.withoutSelf(s.Servers())
	if leader.ID == string(s.id) {
		return others
	}
	if links := s.network.links.Load(); links != nil {
		if l, checked := (*links)[leader.ID]; checked && !l.works() {
			return others
		}
	}
	return slices.DeleteFunc(others, func(node Server) bool { return node.ID != leader.ID })
}

func (s *Store) reachAPI(ctx context.Context, node string) error {
	if s.checkAPI == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.timing.RPC)
	defer cancel()
	return s.checkAPI(ctx, node)
}

// linkTable holds, for the leader and each node that answered it, that node's links.
type linkTable map[string]map[string]link

// leaderUnreachable reports whether a voter has failed to reach the leader and the remaining voters are not a
// majority. A voter that has not checked, such as one of an older release, counts as reaching the leader.
func (t linkTable) leaderUnreachable(leader string, voters []string) bool {
	reaching := 0
	failing := 0
	for _, voter := range voters {
		links, answered := t[voter]
		if l, checked := links[leader]; checked && !l.works() {
			failing++
		} else if answered {
			reaching++
		}
	}
	return failing > 0 && reaching < majority(len(voters))
}

// successors returns the voters that a majority can reach, and that can reach a majority to be elected. A
// transfer to any other node would only move the problem, or return leadership to this node.
func (t linkTable) successors(leader string, voters []string) []string {
	var all []string
	for _, candidate := range voters {
		// itself.
		reachedBy := 1
		reaches := 1
		for _, voter := range voters {
			if t[voter][candidate].works() {
				reachedBy++
			}
			if t[candidate][voter].Raft {
				reaches++
			}
		}
		if candidate != leader && min(reachedBy, reaches) >= majority(len(voters)) {
			all = append(all, candidate)
		}
	}
	return all
}

// stepDownIfUnreachable returns since when this leader has been unreachable; zero if it is not.
func (s *Store) stepDownIfUnreachable(ctx context.Context, this supervision) time.Time {
	self := string(s.id)
	voters := voterIDs(s.Servers())
	table := linkTable{self: *s.network.links.Load()}
	for node, r := range this.reports {
		if r.mayVote() && !s.otherGroup(r, true) {
			table[node] = r.Links
		}
	}
	switch {
	case !table.leaderUnreachable(self, voters):
		return time.Time{}
	case this.unreachableSince.IsZero():
		s.peers.log.WarnContext(ctx, "other nodes cannot reach this leader's Raft or API port: check its firewall and "+
			"its advertised addresses")
		return clock.Now()
	case clock.Since(this.unreachableSince) < stepDownRounds*s.timing.RPC:
		return this.unreachableSince
	}
	for _, successor := range table.successors(self, voters) {
		err := s.TransferLeadership(ctx, successor)
		if err == nil {
			s.peers.log.WarnContext(ctx, "leadership handed over, because this node cannot be reached", "to", successor)
			return time.Time{}
		}
		s.peers.log.WarnContext(ctx, "leadership not handed over", "to", successor, "error", err)
	}
	return this.unreachableSince
}
