package pair

import (
	"fmt"
	"slices"
	"strings"
)

// A machine takes its witness nodes with it. Whatever the witness promises to do after the loss of a host therefore has
// one more precondition: a quorum is left to do it.

// listMachinesAtStake returns the members whose loss readiness covers. Once the primary has stopped, the only question
// is whether the mirror takes over.
func (w *Watch) listMachinesAtStake(r *Record, now Instant) []HostID {
	if !w.Host(r, r.Primary, now).Current().Serving {
		return []HostID{r.Primary}
	}
	return []HostID{r.Primary, r.Mirror}
}

// checkQuorumWithout returns a failed precondition if the nodes on these hosts are needed for the quorum, or nil.
// Two hosts in one site are lost with that site, which may include any voter whose site is unknown.
func (r *Record) checkQuorumWithout(nodes []Node, hosts ...HostID) *Precondition {
	members := make([]Member, len(hosts))
	for i, h := range hosts {
		members[i], _ = r.Host(h)
	}
	var inSite []string
	what := joinHosts(hosts, " and ")
	doubt := ""
	if site := r.SiteOf(hosts[0]); len(hosts) > 1 && site != "" && site == r.SiteOf(hosts[1]) {
		what = "site " + r.siteName(hosts[0])
		for _, n := range nodes {
			if n.Place.Site() == site {
				inSite = append(inSite, n.ID)
			} else if n.Place.Site() == "" && n.Up && n.Voter {
				inSite = append(inSite, n.ID)
				doubt = ", if " + n.ID + " is there: its site is unknown"
			}
		}
	}
	loss := LoseNodes(nodes, inSite, members)
	if len(loss.Nodes) == 0 || !loss.QuorumLost() || r.checkSharedMachine(nodes) != nil {
		return nil
	}
	return &Precondition{Name: "witness keeps its quorum", Reason: ReasonWitnessLost, Detail: fmt.Sprintf(
		"losing %s would also stop witness node %s, and leave no quorum (%d of %d needed voters)",
		what, strings.Join(loss.Nodes, " and "), loss.Left, loss.Needed) + doubt}
}

// checkSharedMachine warns of a node that runs on both members. That is a lab on one machine, where processes fail
// instead of machines, so it can be ready like a lab on loopback addresses.
func (r *Record) checkSharedMachine(nodes []Node) []Warning {
	i := slices.IndexFunc(nodes, func(n Node) bool { return n.RunsOn(r.Members[0]) && n.RunsOn(r.Members[1]) })
	if i < 0 {
		return nil
	}
	return []Warning{{
		Code: "single_machine", Host: r.Primary, Remedy: "use separate machines in production",
		Text: fmt.Sprintf("%s, %s and witness node %s run on one machine, and would not survive its loss", r.Primary,
			r.Mirror, nodes[i].ID),
	}}
}

// PredictSpare is [NextSpare] with the nodes. Once the mirror has stopped replicating, the witness has survived that.
func PredictSpare(r Record, w Watch, now Instant, nodes []Node) HostID {
	h := NextSpare(r, w, now)
	if h != "" && w.Host(&r, r.Mirror, now).Follows() && r.checkQuorumWithout(nodes, r.Mirror) != nil {
		return ""
	}
	return h
}

func withAllUp(nodes []Node) []Node {
	nodes = slices.Clone(nodes)
	for i := range nodes {
		nodes[i].Up = true
	}
	return nodes
}

// WithQuorum adds that precondition, where it fails, to a verdict about the loss of a host.
func (v Verdict) WithQuorum(r Record, w Watch, now Instant, nodes []Node) Verdict {
	require := func(hosts ...HostID) {
		if lost := r.checkQuorumWithout(nodes, hosts...); lost != nil {
			v.Preconditions = append(slices.Clip(v.Preconditions), *lost)
		}
	}
	switch v.Asked {
	case QuestionFailover:
		for _, h := range w.listMachinesAtStake(&r, now) {
			require(h)
		}
	case QuestionSpare:
		require(r.Mirror)
	case QuestionSiteFailover:
		if w.Fresh(r, r.Primary, now) || w.Fresh(r, r.Mirror, now) { // otherwise the witness has survived their loss
			require(r.Primary, r.Mirror)
		}
	default:
	}
	return v
}
