package nodetest

import (
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Cluster returns a whole corosync cluster on the hosts NAME1 and NAME2, after applying changes.
func Cluster(name string, changes ...func(*witnessv1.Cluster)) *witnessv1.Cluster {
	c := &witnessv1.Cluster{
		Id: "id-" + name, Name: name, Handover: witnessv1.Handover_HANDOVER_MANUAL, Revision: 12, Epoch: 4,
		Since: Ago(time.Hour), State: witnessv1.ClusterState_CLUSTER_STATE_WHOLE, Ready: true,
		Timeout: durationpb.New(3 * time.Second),
	}
	for i, host := range []string{name + "1", name + "2"} {
		c.Nodes = append(c.Nodes, &witnessv1.ClusterNode{
			Host: host, NodeId: uint32(i + 1), Reporting: true, Age: durationpb.New(400 * time.Millisecond),
			Report: &witnessv1.ClusterReport{
				Ring: &witnessv1.Ring{Node: 1, Number: 0x2a}, Members: []uint32{1, 2}, Quorate: true, Revision: 12,
				Qdevice: witnessv1.QdeviceState_QDEVICE_STATE_UP, Vote: witnessv1.Vote_VOTE_YES, Confirmed: true,
			},
		})
	}
	for _, change := range changes {
		change(c)
	}
	return c
}

// OnSecondNode gives the vote to the second node. The first is lost, and its last report still shows quorum.
func OnSecondNode(c *witnessv1.Cluster) {
	lost, left := c.GetNodes()[0], c.GetNodes()[1]
	c.State, c.Ready, c.Holder = witnessv1.ClusterState_CLUSTER_STATE_ONE_NODE, false, left.GetHost()
	lost.Reporting, lost.Age = false, durationpb.New(90*time.Second)
	lost.Reason, lost.Detail, lost.Remedy = "HOST_SILENT", lost.GetHost()+" is not reporting", "check the host"
	left.Report.Ring, left.Report.Members = &witnessv1.Ring{Node: 2, Number: 0x2e}, []uint32{2}
	c.Warnings = []*witnessv1.Warning{{
		Code: "cluster_node_down", Severity: witnessv1.Severity_SEVERITY_CRITICAL, NotReady: true,
		Host: lost.GetHost(), Text: lost.GetDetail(), Remedy: lost.GetRemedy(),
	}}
}

// WithoutVote is like [OnSecondNode], but the lost node had the vote alone.
func WithoutVote(c *witnessv1.Cluster) {
	OnSecondNode(c)
	lost, left := c.GetNodes()[0].GetHost(), c.GetNodes()[1]
	c.State, c.Holder = witnessv1.ClusterState_CLUSTER_STATE_NO_VOTE, lost
	left.Report.Vote, left.Report.Quorate = witnessv1.Vote_VOTE_NO, false
	left.Reason, left.Detail = "VOTE_HELD", lost+" had the vote alone and may still use it"
	left.Remedy = "if it is off, run: witnessctl cluster force " + c.GetName() + " --host-off " + lost
}

// SetClusters makes ListClusters and GetCluster return clusters.
func (w *Witness) SetClusters(clusters ...*witnessv1.Cluster) {
	asOf := map[bool]*witnessv1.AsOf{false: AsOf(), true: Stale()}
	w.Do("ListClusters", func(c Call, send func(proto.Message) error) error {
		stale := c.Request.(*witnessv1.ListClustersRequest).GetStale()
		return send(&witnessv1.ListClustersResponse{Clusters: clusters, AsOf: asOf[stale]})
	})
	w.Do("GetCluster", func(c Call, send func(proto.Message) error) error {
		q := c.Request.(*witnessv1.GetClusterRequest)
		for _, m := range clusters {
			if slices.Contains([]string{m.GetName(), m.GetId()}, q.GetCluster()) {
				return send(&witnessv1.GetClusterResponse{Cluster: m, AsOf: asOf[q.GetStale()]})
			}
		}
		return Refusal(codes.NotFound, "UNKNOWN_CLUSTER", "there is no cluster "+q.GetCluster(), "")
	})
}
