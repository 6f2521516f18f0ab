package witnessd_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/corosynctest"
)

// clusterNode adds a corosync node to a fake agent. The agent's lock guards edit and answer.
type clusterNode struct {
	*corosynctest.Node
	agent  *host
	edit   func(*witnessv1.ClusterReport)
	answer *witnessv1.ClusterAnswer
}

func (h *host) serveCluster(id uint32) *clusterNode {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.cluster = &clusterNode{Node: corosynctest.NewNode(id), agent: h}
	return h.cluster
}

func (n *clusterNode) addReport(hb *witnessv1.Heartbeat) *witnessv1.Heartbeat {
	if n == nil {
		return hb
	}
	if n.agent.answer == nil { // a host without a pair has no database either
		hb.Pairs = nil
	}
	hb.Cluster = wire.EncodeVoteReport(n.Report())
	hb.Cluster.Place = []string{fmt.Sprint("room=", hb.GetCluster().GetNodeId())}
	if n.edit != nil {
		n.edit(hb.GetCluster())
	}
	return hb
}

func (n *clusterNode) takeAnswer(m *witnessv1.ClusterAnswer, sent time.Time) {
	if n == nil {
		return
	}
	n.answer = m
	a, err := wire.DecodeVoteAnswer(m)
	if err != nil {
		n.agent.w.t.Errorf("answer %v: %v", m, err)
	}
	n.HandleAnswer(a, sent)
}

// editReports changes all further reports, and waits until both nodes have had an answer since.
func (n *clusterNode) editReports(edit func(*witnessv1.ClusterReport)) {
	n.agent.mu.Lock()
	n.edit = edit
	n.agent.mu.Unlock()
	time.Sleep(1500 * time.Millisecond)
}

func (n *clusterNode) lastAnswer() *witnessv1.ClusterAnswer {
	n.agent.mu.Lock()
	defer n.agent.mu.Unlock()
	return n.answer
}

// addCluster adds hosts to a cluster with the label team=NAME, once the log format allows it.
func (w *world) addCluster(name string, hosts ...string) {
	w.t.Helper()
	for _, host := range hosts {
		w.waitUntil("clusters are supported", 10*time.Second, func() bool {
			_, err := w.adminClient("n1").AddClusterNode(w.t.Context(), &witnessv1.AddClusterNodeRequest{
				Cluster: name, Host: host, Labels: []string{"team=" + name},
			})
			if err != nil && reasonOf(err) != "NODE_BEHIND" {
				w.t.Fatal(err)
			}
			return err == nil
		})
	}
}

// formCluster makes two agents the nodes of the cluster pve, and waits until both have confirmed the vote.
func (w *world) formCluster(first, second *host) (a, b *clusterNode) {
	w.t.Helper()
	a, b = first.serveCluster(1), second.serveCluster(2)
	w.addCluster("pve", first.name, second.name)
	w.waitUntil("the nodes share the vote", 10*time.Second, func() bool {
		return !slices.ContainsFunc(w.getCluster().GetCluster().GetNodes(), func(n *witnessv1.ClusterNode) bool {
			return n.GetReport().GetVote() != witnessv1.Vote_VOTE_YES
		})
	})
	return a, b
}

func (w *world) getCluster() *witnessv1.GetClusterResponse {
	w.t.Helper()
	m, err := w.adminClient(w.waitLeader()).GetCluster(w.t.Context(), &witnessv1.GetClusterRequest{Cluster: "pve"})
	if err != nil {
		w.t.Fatal(err)
	}
	return m
}

// expectHolder checks throughout a period that only one node has the vote.
func expectHolder(t *testing.T, period time.Duration, holder, other *clusterNode) {
	t.Helper()
	for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if !holder.HasVote() || other.HasVote() {
			t.Fatalf("the holder has %+v after %v, its partner %+v", holder.Report(), holder.lastAnswer(), other.Report())
		}
	}
}

// scrapeClusterMetrics returns the metrics of a leader whose cluster has a warning.
func scrapeClusterMetrics(t *testing.T) (metrics string) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1")
		a, _ := w.formCluster(w.startAgent("a", w.waitLeader()), w.startAgent("b", "n1"))
		a.editReports(func(r *witnessv1.ClusterReport) { r.Warnings = []*witnessv1.Warning{{Code: "x"}, {Code: "x"}} })
		metrics = w.scrapeMetrics(t, "n1")
	})
	return metrics
}
