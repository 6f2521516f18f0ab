package rpc

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/corosynctest"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// clusterSeeds returns the calls that concern clusters.
func clusterSeeds() map[string][]proto.Message {
	return map[string][]proto.Message{
		"AdminService.AddClusterNode": {
			&witnessv1.AddClusterNodeRequest{Cluster: "new", Host: "x", Labels: []string{"team=ops"}, By: "ann"},
			&witnessv1.AddClusterNodeRequest{Cluster: "sales", Host: "a"}, &witnessv1.AddClusterNodeRequest{Cluster: "pve", Host: "x"},
			&witnessv1.AddClusterNodeRequest{Cluster: long, Host: long, Labels: []string{long}},
		},
		"AdminService.GetCluster": {
			&witnessv1.GetClusterRequest{Cluster: "pve"}, &witnessv1.GetClusterRequest{Cluster: "id-pve", Stale: true},
			&witnessv1.GetClusterRequest{Cluster: long}, &witnessv1.GetClusterRequest{},
		},
		"AdminService.ListClusters": {&witnessv1.ListClustersRequest{}, &witnessv1.ListClustersRequest{Stale: true}},
		"AdminService.SetCluster": {
			&witnessv1.SetClusterRequest{Cluster: "pve", Handover: 2, SetLabels: true, Labels: []string{"team=ops"}},
			&witnessv1.SetClusterRequest{Cluster: "pve", Handover: -1}, &witnessv1.SetClusterRequest{Cluster: "pve", Reason: long},
		},
		"AdminService.ForceCluster": {
			&witnessv1.ForceClusterRequest{Cluster: "pve", HostOff: "a"},
			&witnessv1.ForceClusterRequest{Cluster: "pve", HostOff: long, ExpectedEpoch: 1<<64 - 1},
		},
		"AdminService.RemoveCluster": {
			&witnessv1.RemoveClusterRequest{Cluster: "pve", Force: true}, &witnessv1.RemoveClusterRequest{Cluster: "sales"},
		},
	}
}

func clusterBeat(change func(*witnessv1.ClusterReport)) *witnessv1.Heartbeat {
	hb := beatOf(1, func(*witnessv1.PairReport) {})
	hb.Cluster = wire.EncodeVoteReport(corosynctest.NewNode(1).Report())
	change(hb.GetCluster())
	return hb
}

func (c *quickTerm) seedCluster(f testing.TB) {
	r := cluster.New("id-pve", "pve", nil)
	r.Nodes = [2]cluster.Node{{Host: "a"}, {Host: "b"}}
	if refusal := c.applyClusterCommand(cluster.Command{Next: r, Term: 1}); refusal != nil {
		f.Fatal(refusal)
	}
}

func (c *quickTerm) applyClusterCommand(command cluster.Command) *pair.Refusal {
	return c.ledger.Apply(c.ledger.AppliedIndex()+1, 1, ledger.EncodeClusterCommand(command)).(ledger.Result).Refusal
}

func snapshotCluster(r cluster.Record) leader.ClusterSnapshot {
	return leader.ClusterSnapshot{Record: r, Watch: cluster.NewWatch(r, 1, 0), Now: quickNow}
}

func (c *quickTerm) ReadClusters(_ context.Context, nameOrID string) (all []leader.ClusterSnapshot, _ error) {
	for _, r := range c.ledger.Clusters() {
		if slices.Contains([]string{"", r.Name, string(r.ID)}, nameOrID) {
			all = append(all, snapshotCluster(r))
		}
	}
	return all, nil
}

func (c *quickTerm) ChangeCluster(_ context.Context, q leader.ClusterRequest) (leader.ClusterSnapshot, protocol.Revision, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, exists := c.ledger.FindCluster(q.Cluster)
	if !exists {
		if _, adds := q.Request.(cluster.AddNode); !adds {
			return leader.ClusterSnapshot{}, 0, cluster.RefuseUnknown(q.Cluster)
		}
		r = cluster.New(pair.ID("id-"+q.Cluster), q.Cluster, q.Labels)
	}
	s := snapshotCluster(r)
	command, refusal := s.Watch.HandleRequest(r, q.Request, q.By, q.Reason, quickNow)
	if command != nil {
		s.Record, refusal = command.Next, c.applyClusterCommand(*command)
	}
	if refusal != nil {
		return s, r.Revision, refusal
	}
	return s, r.Revision, nil
}

// answerCluster runs a report through the real rules, and returns it as the partner's.
func (s quickSession) answerCluster(hb leader.Heartbeat) *leader.ClusterAnswer {
	r, ok := s.term.ledger.FindCluster("pve")
	if !ok || r.Index(s.agent.Host) < 0 || hb.Cluster == nil || hb.Cluster.Invalid != "" {
		return nil
	}
	w, a := snapshotCluster(r).Watch, &leader.ClusterAnswer{Name: r.Name, PartnerReport: hb.Cluster.Shown}
	w.HandleReport(r, cluster.Report{Report: hb.Cluster.Report, Host: s.agent.Host, Start: s.agent.Start, Receipt: quickNow})
	w.Decide(r, quickNow)
	a.Answer, a.Reason = w.Answer(r, s.agent.Host, "", quickNow)
	return a
}

func TestClusterLimit(t *testing.T) {
	b := newBench(t)
	add := func(name, host string, want pair.Reason) {
		t.Helper()
		err := b.call(witnessv1.AdminService_AddClusterNode_FullMethodName, &witnessv1.AddClusterNodeRequest{Cluster: name, Host: host})
		if apierr.ReasonOf(err) != want || (err == nil) != (want == "") {
			t.Errorf("add %s to %s: %v, want %q", host, name, err, want)
		}
	}
	add("new", "x", "")
	for i := range limits.MaxClusters - 2 {
		name := fmt.Sprint("c", i)
		if refusal := b.term.applyClusterCommand(cluster.Command{Next: cluster.New(pair.ID(name), name, nil), Term: 1}); refusal != nil {
			t.Fatal(refusal)
		}
	}
	add("more", "y", apierr.ReasonTooManyClusters)
	add("new", "y", "")
}
