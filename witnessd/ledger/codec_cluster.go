package ledger

import (
	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/protocol"
	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// EncodeClusterCommand returns the log entry for a cluster's command.
func EncodeClusterCommand(c cluster.Command) []byte {
	return encodeEntry(&logv1.Entry{Body: &logv1.Entry_Cluster{Cluster: &logv1.ClusterCommand{
		Next: fromCluster(c.Next), Term: uint64(c.Term), AtMs: c.At,
		Kind: string(c.Kind), Host: string(c.Host), Cause: c.Cause, By: c.By,
	}}})
}

func (d *decoder) decodeClusterCommand(m *logv1.ClusterCommand) cluster.Command {
	return cluster.Command{
		Next: d.decodeCluster(m.GetNext()), Term: pair.Term(m.GetTerm()), At: m.GetAtMs(),
		Kind: pair.FactKind(m.GetKind()), Host: pair.HostID(m.GetHost()), Cause: m.GetCause(), By: m.GetBy(),
	}
}

func fromCluster(r cluster.Record) *logv1.Cluster {
	m := &logv1.Cluster{
		Id: string(r.ID), Name: r.Name, Labels: fromTexts(r.Labels), AutoHandover: r.Handover == cluster.HandoverAuto,
		Revision: uint64(r.Revision), Removed: r.Removed, Verified: r.Verified, Epoch: uint64(r.Epoch), SinceMs: r.Since,
		Holder: string(r.Holder), Incarnation: r.Incarnation, RingNode: r.Ring.Node, RingNumber: r.Ring.Number,
		JointRing: r.JointRing, TimeoutNs: int64(r.Timeout), Stranded: r.Stranded,
	}
	for _, n := range r.Nodes {
		m.Nodes = append(m.Nodes, &logv1.ClusterNode{Host: string(n.Host), Id: n.ID})
	}
	return m
}

func (d *decoder) decodeCluster(m *logv1.Cluster) cluster.Record {
	r := cluster.Record{
		ID: pair.ID(m.GetId()), Name: m.GetName(), Labels: toTexts(m.GetLabels()),
		Revision: protocol.Revision(m.GetRevision()), Removed: m.GetRemoved(), Verified: m.GetVerified(),
		Epoch: protocol.Epoch(m.GetEpoch()), Since: m.GetSinceMs(), Holder: pair.HostID(m.GetHolder()),
		Incarnation: m.GetIncarnation(), Ring: vote.Ring{Node: m.GetRingNode(), Number: m.GetRingNumber()},
		JointRing: m.GetJointRing(), Timeout: vote.Timeout(m.GetTimeoutNs()), Stranded: m.GetStranded(),
	}
	if m.GetAutoHandover() {
		r.Handover = cluster.HandoverAuto
	}
	if len(m.GetNodes()) != len(r.Nodes) {
		d.fail("cluster has %d nodes, want %d", len(m.GetNodes()), len(r.Nodes))
		return r
	}
	for i, n := range m.GetNodes() {
		r.Nodes[i] = cluster.Node{Host: pair.HostID(n.GetHost()), ID: n.GetId()}
	}
	return r
}
