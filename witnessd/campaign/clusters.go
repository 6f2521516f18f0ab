package campaign

import (
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Cluster is the leader's state for one corosync cluster. A campaign only checks that it would keep quorum.
type Cluster struct {
	Record cluster.Record
	Watch  cluster.Watch
	Hosts  []ClusterHost
	Now    pair.Instant // when Watch was copied
}

// ClusterHost is the host of a cluster's node.
type ClusterHost struct {
	pair.Member
	Drained  bool   // also while a campaign's program runs on it
	NotReady string // why the node cannot be relied on, whatever its vote; empty if it can
	// PlaceUnknown is set until the node has reported to this leader.
	PlaceUnknown bool
}

// Selectors returns the selectors of a drain that names a location. Place holds them, separated by commas.
func (c Campaign) Selectors() []string {
	if c.Kind != Drain || c.Place == "" {
		return nil
	}
	return strings.Split(c.Place, ",")
}

// DrainsPlace reports whether the campaign drains a location that includes this place. Hosts lists only those of its
// machines that have a pair.
func (c Campaign) DrainsPlace(p pair.Place) bool {
	return slices.ContainsFunc(c.Selectors(), p.In)
}

// listClusterRisks is [Risks] for the clusters that have a node on one of the hosts or in the drained location. A
// node whose place is unknown may be there. The steps have no pair.
func (c Campaign) listClusterRisks(hosts []pair.HostID, s FleetView, since pair.Instant) (risks []Step) {
	lost := pair.Lost{Hosts: make(map[pair.HostID]bool, len(hosts))}
	for _, host := range hosts {
		lost.Hosts[host] = true
	}
	members := listLostMembers(lost, s)
	for _, x := range s.Clusters {
		for _, h := range x.Hosts {
			if lost.Hosts[h.Host] || c.DrainsPlace(h.Place) || (h.PlaceUnknown && c.Selectors() != nil) {
				lost.Hosts[h.Host] = true
				members = append(members, h.Member)
			}
		}
	}
	lost.Witness = pair.LoseNodes(s.Nodes, nil, members).QuorumLost()
	for _, x := range s.Clusters {
		i := slices.IndexFunc(x.Hosts, func(h ClusterHost) bool { return lost.Hosts[h.Host] })
		if i < 0 {
			continue
		}
		if why, safe := x.checkQuorum(lost, since); !safe {
			j := slices.IndexFunc(x.Hosts, func(h ClusterHost) bool { return h.PlaceUnknown })
			if j >= 0 && c.Selectors() != nil {
				why = fmt.Sprintf("%s has not reported its place; start its agent, or drain hosts by name", x.Hosts[j].Host)
			}
			risks = append(risks, Step{Host: x.Hosts[i].Host, State: Left, Reason: ReasonNotSafe,
				Detail: fmt.Sprintf("cluster %s may lose quorum (%.*s)", x.Record.Name, maxReasonBytes, why)})
		}
	}
	return risks
}

// checkQuorum reports whether a cluster that loses a node is known to keep quorum without interruption, or why not.
func (x Cluster) checkQuorum(lost pair.Lost, since pair.Instant) (why string, safe bool) {
	p := x.Watch.Predict(x.Record, x.Now, lost)
	i := slices.IndexFunc(x.Hosts, func(h ClusterHost) bool { return h.Host == p.To })
	switch {
	case p.Fate != pair.FateServes, i < 0:
		return p.Detail, false
	case x.Hosts[i].Drained:
		return fmt.Sprintf("its other node, %s, is drained and may be switched off", p.To), false
	case x.Hosts[i].NotReady != "":
		return fmt.Sprintf("%s: %s", p.To, x.Hosts[i].NotReady), false
	case x.Watch.Status(x.Record, x.Now).Nodes[x.Record.Index(p.To)].Report.Receipt < since:
		return fmt.Sprintf("%s has not reported since the check began", p.To), false
	}
	return "", true
}
