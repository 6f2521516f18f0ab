package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Cluster is a corosync cluster with the answers that its screens lead with.
type Cluster struct {
	*witnessv1.Cluster
	Stale   bool   // only the record is known
	Summary State  // the note says why the cluster is not ready
	Remedy  string // empty if none is needed or known
}

// ClusterOf prepares a cluster for display. If it is stale, everything but its record is dropped.
func ClusterOf(m *witnessv1.Cluster, stale bool) Cluster {
	if !stale {
		c := Cluster{Cluster: m}
		c.Summary.Word, c.Summary.Level = c.classifyState()
		c.Summary.Note, c.Remedy = c.findProblem()
		if c.awaitsEnrollment() {
			c.Summary.Note = "waiting for both nodes to join"
			c.Remedy = "run witness-agent enroll on each node, or witness-agent cluster join if it has a certificate; " +
				"if both have done so, run witness-agent doctor there"
		}
		return c
	}
	record := &witnessv1.Cluster{}
	proto.Merge(record, m)
	record.State = witnessv1.ClusterState_CLUSTER_STATE_UNKNOWN
	record.Ready = false
	record.Warnings = nil
	for i, n := range record.GetNodes() {
		record.Nodes[i] = &witnessv1.ClusterNode{Host: n.GetHost(), NodeId: n.GetNodeId()}
	}
	return Cluster{Cluster: record, Stale: true, Summary: State{"unknown", Attention, "the data is stale"}}
}

// ClusterWithLosses is [ClusterOf] for a response with predictions. They can refute that a cluster is ready, as when
// one of its hosts also runs a node that the witness cannot lose.
func ClusterWithLosses(a *witnessv1.GetClusterResponse) Cluster {
	c := ClusterOf(a.GetCluster(), a.GetAsOf().GetStale())
	for _, l := range a.GetLosses() {
		if c.Protected() && l.GetHost() != "" && Unserved(l.GetPrediction()) {
			c.Summary = State{"not ready", Problem, "without " + l.GetHost() + ", " + l.GetPrediction().GetDetail()}
			c.Remedy = "see witnessctl what-if --lose host=" + l.GetHost()
		}
	}
	return c
}

// ClustersOf is [ClusterOf] for a list, which it sorts worst first and then by name.
func ClustersOf(list []*witnessv1.Cluster, stale bool) []Cluster {
	clusters := make([]Cluster, len(list))
	for i, m := range list {
		clusters[i] = ClusterOf(m, stale)
	}
	slices.SortFunc(clusters, func(a, b Cluster) int {
		return cmp.Or(cmp.Compare(a.Summary.Level, b.Summary.Level), cmp.Compare(a.GetName(), b.GetName()))
	})
	return clusters
}

func (c Cluster) classifyState() (string, Level) {
	switch state := c.GetState(); {
	case c.isSplit():
		return "BOTH QUORATE", Split
	case state == witnessv1.ClusterState_CLUSTER_STATE_FORMING:
		return "forming", Attention
	case state != witnessv1.ClusterState_CLUSTER_STATE_WHOLE && state != witnessv1.ClusterState_CLUSTER_STATE_ONE_NODE:
		return enumWord(state.String(), "CLUSTER_STATE_"), Outage
	case len(c.filterHosts(isQuorate)) == 0:
		return "no quorum", Outage
	case state == witnessv1.ClusterState_CLUSTER_STATE_ONE_NODE:
		return "on one node", Problem
	case !c.GetReady():
		return "not ready", Problem
	case slices.ContainsFunc(c.Remarks(), Remark.Critical):
		return "at risk", Problem
	case slices.ContainsFunc(c.GetWarnings(), needsAttention):
		return "whole", Attention
	}
	return "whole", Fine
}

// findProblem returns the cluster's most urgent problem. That of a node that runs alone comes first, because only its
// remedy tells how to get quorum without the partner.
func (c Cluster) findProblem() (text, remedy string) {
	if c.isSplit() {
		return "each node reports quorum without the other", "if this persists, power one node off, then check " +
			"two_node and the expected votes with corosync-quorumtool"
	}
	if c.Summary.Level == Outage && slices.ContainsFunc(c.GetNodes(), CountsVote) && len(c.filterHosts(isQuorate)) == 0 {
		return "corosync has the vote, but reports no quorum",
			"check wait_for_all and the expected votes with corosync-quorumtool"
	}
	for _, n := range c.GetNodes() {
		if isAlone(n) && n.GetReason() != "" {
			return n.GetDetail(), n.GetRemedy()
		}
	}
	for _, w := range sortBySeverity(c.GetWarnings()) {
		if w.GetNotReady() || (c.GetReady() && needsAttention(w)) {
			return warningWithHost(w), w.GetRemedy()
		}
	}
	for _, n := range c.GetNodes() {
		switch {
		case n.GetReason() != "":
			return n.GetDetail(), n.GetRemedy()
		case !CountsVote(n):
			text = n.GetHost() + " has not confirmed the vote yet"
		}
	}
	if text == "" && !c.GetReady() {
		return "a node's report is late", "if this persists, run witness-agent doctor on both nodes"
	}
	return text, ""
}

// awaitsEnrollment reports whether a new cluster's only problem is that no node uses the witness yet. Enrollment starts
// corosync-qdevice, so the usual advice to start it does not apply.
func (c Cluster) awaitsEnrollment() bool {
	hasOtherCause := func(w *witnessv1.Warning) bool { return w.GetNotReady() && !isNodeDown(w) }
	return c.GetState() == witnessv1.ClusterState_CLUSTER_STATE_FORMING && len(c.filterHosts(isObserved)) == 0 &&
		!slices.ContainsFunc(c.GetWarnings(), hasOtherCause)
}

func isNodeDown(w *witnessv1.Warning) bool { return w.GetCode() == "cluster_node_down" }

func needsAttention(w *witnessv1.Warning) bool {
	return w.GetSeverity() != witnessv1.Severity_SEVERITY_NOTICE
}

// warningWithHost returns a warning's text, and names its host unless the text does.
func warningWithHost(w *witnessv1.Warning) string {
	if w.GetHost() == "" || slices.Contains(strings.Fields(w.GetText()), w.GetHost()) {
		return w.GetText()
	}
	return w.GetHost() + ": " + w.GetText()
}

// isObserved reports whether a node's report describes corosync as it is now.
func isObserved(n *witnessv1.ClusterNode) bool {
	return n.GetReporting() && n.GetReport().GetQdevice() == witnessv1.QdeviceState_QDEVICE_STATE_UP
}

func isAlone(n *witnessv1.ClusterNode) bool {
	return isObserved(n) && len(n.GetReport().GetMembers()) == 1
}

// awaitsVote reports whether corosync still has the quorum state of its previous ring.
func awaitsVote(n *witnessv1.ClusterNode) bool {
	return isAlone(n) && (n.GetReport().GetVote() == witnessv1.Vote_VOTE_WAIT || !n.GetReport().GetConfirmed())
}

func isQuorate(n *witnessv1.ClusterNode) bool {
	return isObserved(n) && n.GetReport().GetQuorate() && !awaitsVote(n)
}

// CountsVote reports whether corosync on a node is known to count the witness's vote now.
func CountsVote(n *witnessv1.ClusterNode) bool {
	return isObserved(n) && n.GetReport().GetVote() == witnessv1.Vote_VOTE_YES && n.GetReport().GetConfirmed()
}

func (c Cluster) filterHosts(wanted func(*witnessv1.ClusterNode) bool) (hosts []string) {
	for _, n := range c.GetNodes() {
		if wanted(n) {
			hosts = append(hosts, n.GetHost())
		}
	}
	return hosts
}

func (c Cluster) isSplit() bool {
	return len(c.filterHosts(isAlone)) > 1 && len(c.filterHosts(isQuorate)) > 1
}

// Hosts returns the names of the nodes.
func (c Cluster) Hosts() []string {
	return c.filterHosts(func(*witnessv1.ClusterNode) bool { return true })
}

// FindNode returns the node on a host, or nil.
func (c Cluster) FindNode(host string) *witnessv1.ClusterNode {
	if i := slices.Index(c.Hosts(), host); i >= 0 {
		return c.GetNodes()[i]
	}
	return nil
}

// FindPartner returns the other node than the one on a host, or nil.
func (c Cluster) FindPartner(host string) *witnessv1.ClusterNode {
	if i := slices.Index(c.Hosts(), host); i >= 0 && len(c.GetNodes()) == 2 {
		return c.GetNodes()[1-i]
	}
	return nil
}

// FindHostOff returns the host that must be off for the vote to be forced to its partner. It returns "" if the reports
// rule that out, or if the partner has the vote or is about to get it.
func (c Cluster) FindHostOff() string {
	for _, n := range c.GetNodes() {
		r := n.GetReport()
		partner := c.FindPartner(n.GetHost())
		stopped := !n.GetReporting() || (r.GetQdevice() == witnessv1.QdeviceState_QDEVICE_STATE_DOWN && r.GetConfirmed())
		needless := slices.Contains([]string{"", "MINORITY", "LEASE_OUTSTANDING", "CHANGE_UNDECIDED"}, partner.GetReason())
		if stopped && isAlone(partner) && !needless {
			return n.GetHost()
		}
	}
	return ""
}

// Down reports whether the cluster is not known to have one quorate partition.
func (c Cluster) Down() bool { return c.Summary.Level <= Outage }

// Protected reports whether either node is known to keep quorum if the other is lost.
func (c Cluster) Protected() bool { return c.GetReady() && c.Summary.Level > Problem }

// Quorum names the nodes that report quorum. It says "no node" only if both report that they have none.
func (c Cluster) Quorum() table.Cell {
	quorate := c.filterHosts(isQuorate)
	unknown := c.filterHosts(func(n *witnessv1.ClusterNode) bool { return !isObserved(n) })
	cell := table.Cell{Text: strings.Join(quorate, " and ")}
	if c.Down() {
		cell.Style = table.Bad
	}
	switch {
	case len(unknown) == len(c.GetNodes()):
		return table.Cell{Text: "unknown", Style: c.Summary.Style()}
	case len(quorate) > 0:
	case slices.ContainsFunc(c.GetNodes(), awaitsVote):
		cell.Text = "undecided"
	case len(c.filterHosts(isObserved)) == 1:
		cell.Text = "not " + c.filterHosts(isObserved)[0]
	default:
		cell.Text = "no node"
	}
	if len(unknown) > 0 {
		cell.Text += "; " + unknown[0] + " unknown"
	}
	return cell
}

// Survival answers whether the cluster would keep quorum if it lost a node.
func (c Cluster) Survival() table.Cell {
	switch {
	case c.Protected():
		return table.Cell{Text: "yes, either node would keep quorum alone", Style: table.Good}
	case c.GetState() == witnessv1.ClusterState_CLUSTER_STATE_UNKNOWN:
		return table.Cell{Text: "unknown", Style: c.Summary.Style()}
	case c.GetState() == witnessv1.ClusterState_CLUSTER_STATE_ONE_NODE && !c.Down():
		return table.Cell{Text: "no, it depends on " + strings.Join(c.filterHosts(isQuorate), " and "), Style: table.Bad}
	case c.GetState() == witnessv1.ClusterState_CLUSTER_STATE_WHOLE && !c.Down():
		return table.Cell{Text: "not assured", Style: table.Bad}
	}
	return table.Cell{Text: "no", Style: table.Bad}
}

// Remarks formats the warnings, most severe first.
func (c Cluster) Remarks() []Remark {
	warnings := c.GetWarnings()
	if c.awaitsEnrollment() {
		warnings = slices.DeleteFunc(slices.Clone(warnings), isNodeDown)
	}
	return formatWarnings(sortBySeverity(warnings))
}

// Line describes the cluster in one line.
func (c Cluster) Line() string {
	text := fmt.Sprintf("%s: %s, nodes %s, epoch %d, handover %s", c.GetName(), c.Summary.Word,
		strings.Join(c.Hosts(), " and "), c.GetEpoch(), Handover(c.GetHandover()))
	if labels := c.GetLabels(); len(labels) > 0 {
		text += ", labels " + strings.Join(labels, " ")
	}
	return table.Clean(strings.TrimSuffix(text+": "+c.Summary.Note, ": "))
}

// Handover names a handover policy.
func Handover(h witnessv1.Handover) string { return enumWord(h.String(), "HANDOVER_") }

// HandoverEffect describes what a handover policy gives and costs.
func HandoverEffect(h witnessv1.Handover) string {
	if h == witnessv1.Handover_HANDOVER_AUTO {
		return "a node that runs alone needs the witness; if that node is lost, its partner gets the vote, even with " +
			"outdated data"
	}
	return "a node that runs alone does not need the witness; if that node is lost, its partner gets the vote only " +
		"by force"
}
