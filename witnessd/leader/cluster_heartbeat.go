package leader

import (
	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// ClusterReport is an agent's report on its cluster node.
type ClusterReport struct {
	vote.Report
	// Invalid is why the report cannot be used; the other fields are then zero. The heartbeat still counts for the
	// host's pairs.
	Invalid  string
	NotReady string // the agent's first warning that makes the node not ready
	Unused   bool   // see [cluster.Report]
	Place    pair.Place
	Shown    any // the original message, for display
}

// ClusterHost is what the leader knows about a cluster node's host, besides what decides the vote.
type ClusterHost struct {
	Address  string // where its agent connects from
	Place    pair.Place
	Shown    any    // of the report in the watch
	NotReady string // likewise
	Invalid  string // why a later report could not be used
	Reported bool   // false: Address and Place are unknown
}

// ClusterAnswer is the part of an Answer for a host that is a node of a cluster.
type ClusterAnswer struct {
	vote.Answer
	Name          string
	Reason        pair.Reason // empty for a Yes
	Partner       pair.HostID // empty: not added yet
	PartnerReport any         // its ClusterReport.Shown; nil if the partner is not reporting
}

// reportForCluster returns the heartbeat's cluster report, if any, with the session's fields filled in.
func reportForCluster(b *receivedHeartbeat) cluster.Report {
	agent := b.session.agent
	report := cluster.Report{
		Host: agent.Host, Incarnation: agent.Incarnation, Start: agent.Start, Sequence: b.Sequence, Receipt: b.receipt,
	}
	if b.Cluster != nil {
		report.Report = b.Cluster.Report
		report.Unused = b.Cluster.Unused
	}
	return report
}

// admitsHeartbeat reports whether the watch would accept a report from the machine that has sent a heartbeat.
func (cs *clusterState) admitsHeartbeat(b *receivedHeartbeat) bool {
	trial := cs.watch
	return trial.HandleReport(cs.record, reportForCluster(b))
}

// applyClusterReport passes a heartbeat's cluster report to the watch. It returns whether the answer is urgent, which
// it is unless it only renews a Yes.
func (t *Term) applyClusterReport(cs *clusterState, b *receivedHeartbeat) (urgent bool) {
	agent := b.session.agent
	report := b.Cluster
	host := &cs.hosts[cs.record.Index(agent.Host)]
	if report.Invalid != "" {
		if cs.admitsHeartbeat(b) {
			host.Invalid = report.Invalid
		}
		return false
	}
	if cs.watch.HandleReport(cs.record, reportForCluster(b)) {
		*host = ClusterHost{
			Address: agent.Address, Place: report.Place, Shown: report.Shown, NotReady: report.NotReady, Reported: true,
		}
	}
	return t.decideCluster(cs, agent.Host) || report.Vote != vote.Yes
}

// answerCluster answers a confirmed heartbeat. A host learns its cluster from any answer, but gets a vote only for a
// heartbeat with a valid report.
func (t *Term) answerCluster(cs *clusterState, q *pendingRequest) *ClusterAnswer {
	agent := q.session.agent
	partner := 1 - cs.record.Index(agent.Host)
	a := &ClusterAnswer{Name: cs.record.Name, Partner: cs.record.Nodes[partner].Host}
	if cs.watch.IsReporting(cs.record, partner, t.now) {
		a.PartnerReport = cs.hosts[partner].Shown
	}
	switch {
	case q.cluster == nil:
		a.Reason = cluster.ReasonClientDown
	case q.cluster.Invalid != "":
		a.Reason = cluster.ReasonInvalidReport
	default:
		a.Answer, a.Reason = cs.watch.Answer(cs.record, agent.Host, agent.Incarnation, t.now)
		t.decideCluster(cs, "")
	}
	return a
}
