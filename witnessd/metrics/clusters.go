package metrics

import (
	"context"
	"slices"
	"strings"

	dto "github.com/prometheus/client_model/go"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/rpc"
)

// clusterMetrics are built on each scrape, like pairMetrics. Their label is cluster_name, because many Prometheus
// servers attach a label named cluster to every series.
type clusterMetrics struct {
	all families

	ready, state, epoch, auto, warning *family // of a cluster
	reporting, holder, vote, quorate   *family // of each of its nodes
}

func newClusterMetrics() *clusterMetrics {
	m := &clusterMetrics{}
	desc := func(name, help string) *family { return m.all.addGauge("cluster_"+name, help) }
	m.ready = desc("ready", "1 if either node of the corosync cluster would keep quorum without the other.")
	m.state = desc("state_info", "1 for the cluster's state: unknown, forming, whole, deciding, one_node or no_vote.")
	m.epoch = desc("epoch", "Increases whenever the vote moves; 0 until the cluster has formed.")
	m.auto = desc("handover_auto", "1 if the vote leaves a lost holder automatically, 0 if an operator must move it.")
	m.warning = desc("warning_info", "1 for each code, host and severity of the cluster's warnings.")
	m.reporting = desc("host_reporting", "1 if the node's agent is reporting, 0 if its report is overdue.")
	m.holder = desc("host_holder", "1 if the node is recorded as having the vote alone.")
	m.vote = desc("host_vote", "1 if the node has confirmed the vote; absent while it is unreachable.")
	m.quorate = desc("host_quorate", "1 if corosync on the node has quorum; absent unless its corosync-qdevice reports.")
	return m
}

// gatherClusters returns the per-cluster metrics of one scrape, or nil unless this node is the confirmed leader.
func gatherClusters(ctx context.Context, s *rpc.Server) []*dto.MetricFamily {
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	clusters, err := s.Clusters(ctx)
	if err != nil {
		return nil
	}
	m := newClusterMetrics()
	for _, c := range clusters {
		name := newLabel("cluster_name", c.GetName())
		m.addCluster(name, c)
		for _, n := range c.GetNodes() {
			m.addNode(name, c, n)
		}
	}
	return m.all.dropEmpty()
}

func (m *clusterMetrics) addCluster(name *dto.LabelPair, c *witnessv1.Cluster) {
	labels := []*dto.LabelPair{name}
	state := strings.ToLower(strings.TrimPrefix(c.GetState().String(), "CLUSTER_STATE_"))
	m.state.add(1, []*dto.LabelPair{name, newLabel("state", state)})
	m.ready.add(boolValue(c.GetReady()), labels)
	m.epoch.add(float64(c.GetEpoch()), labels)
	m.auto.add(boolValue(c.GetHandover() == witnessv1.Handover_HANDOVER_AUTO), labels)
	for i, w := range c.GetWarnings() {
		sameSeries := func(other *witnessv1.Warning) bool {
			return other.GetCode() == w.GetCode() && other.GetHost() == w.GetHost() && other.GetSeverity() == w.GetSeverity()
		}
		if !slices.ContainsFunc(c.GetWarnings()[:i], sameSeries) {
			m.warning.add(1, []*dto.LabelPair{
				name, newLabel("code", w.GetCode()), newLabel("host", w.GetHost()), newSeverityLabel(w),
			})
		}
	}
}

func (m *clusterMetrics) addNode(name *dto.LabelPair, c *witnessv1.Cluster, n *witnessv1.ClusterNode) {
	labels := []*dto.LabelPair{name, newLabel("host", n.GetHost())}
	m.reporting.add(boolValue(n.GetReporting()), labels)
	m.holder.add(boolValue(n.GetHost() == c.GetHolder()), labels)
	if !n.GetReporting() {
		return
	}
	r := n.GetReport()
	up := r.GetQdevice() == witnessv1.QdeviceState_QDEVICE_STATE_UP
	m.vote.add(boolValue(up && r.GetVote() == witnessv1.Vote_VOTE_YES && r.GetConfirmed()), labels)
	if up {
		m.quorate.add(boolValue(r.GetQuorate()), labels)
	}
}
