package cli

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func (c *harness) expectSent(method string, want proto.Message) {
	c.t.Helper()
	if got := c.lastRequest(method); !proto.Equal(got, want) {
		c.t.Errorf("%s: got %v, want %v", method, got, want)
	}
}

// clustersInEveryState returns a cluster for each state in the help of cluster list.
func clustersInEveryState() []*witnessv1.Cluster {
	type cluster = *witnessv1.Cluster
	return []cluster{
		nodetest.Cluster("pve", func(c cluster) {
			c.Warnings = []*witnessv1.Warning{{Text: "no problem", Severity: witnessv1.Severity_SEVERITY_NOTICE}}
		}),
		nodetest.Cluster("nfs", nodetest.WithoutVote), nodetest.Cluster("sap", nodetest.OnSecondNode),
		nodetest.Cluster("all", nodetest.OnSecondNode, func(c cluster) { c.Nodes[1].Report.Quorate = false }),
		nodetest.Cluster("two", nodetest.OnSecondNode, func(c cluster) { c.Nodes[0].Reporting, c.Nodes[0].Report.Members = true, []uint32{1} }),
		nodetest.Cluster("dec", nodetest.OnSecondNode, func(c cluster) {
			c.State, c.Nodes[1].Report.Vote = witnessv1.ClusterState_CLUSTER_STATE_DECIDING, witnessv1.Vote_VOTE_WAIT
		}),
		nodetest.Cluster("off", nodetest.OnSecondNode, func(c cluster) {
			c.State, c.Nodes[1].Reporting = witnessv1.ClusterState_CLUSTER_STATE_UNKNOWN, false
		}),
		nodetest.Cluster("ack", func(c cluster) { c.Ready, c.Nodes[0].Report.Confirmed = false, false }),
		nodetest.Cluster("crt", func(c cluster) {
			c.Warnings = []*witnessv1.Warning{{Host: "crt1", Text: "it \x1b[2Jexpires", Severity: witnessv1.Severity_SEVERITY_CRITICAL}}
		}),
		nodetest.Cluster("new", nodetest.OnSecondNode, func(c cluster) {
			c.State, c.Epoch, c.Nodes = witnessv1.ClusterState_CLUSTER_STATE_FORMING, 0, c.Nodes[:1]
		}),
	}
}

func TestClusterScreens(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.SetClusters(clustersInEveryState()...)
		c.expectGolden("cluster-list", "cluster list")
		c.expectGolden("cluster-show", "cluster show nfs")
		c.expectGolden("cluster-show-stale", "cluster show sap --stale")
		c.expect("cluster list --stale", exitDone, "10 clusters: 10 unknown")
		c.expect("cluster show pve -o json", exitDone, `"ready": true`)
		c.expect("cluster show pvee", exitRefused, "did you mean pve? If not, see witnessctl cluster list")
		c.expect("__complete cluster show p", exitDone, "pve\tpve1 and pve2\n:4")
		c.expect("__complete cluster force nfs --host-off ''", exitDone, "nfs1\nnfs2\n:4")
		c.Fail("GetPair", nodetest.Refusal(codes.NotFound, "UNKNOWN_PAIR", "no such pair", ""))
		c.expect("pair show pve", exitRefused, "pve is a cluster")
		c.expect("cluster show new", exitDone, "run witness-agent enroll on each node")
		c.expect("cluster explain nfs", exitDone, "not reporting, but it may still use the vote")
		c.expect("cluster explain pve --exit-code", exitDone)
		for _, m := range clustersInEveryState()[1:] {
			c.expect("cluster explain --exit-code "+m.GetName(), exitRefused)
		}
		c.SetClusters(nodetest.Cluster("pve", func(m *witnessv1.Cluster) { m.Ready = false }))
		c.expect("cluster show pve", exitDone, "not ready: a node's report is late")
		c.Say("GetCluster", &witnessv1.GetClusterResponse{Cluster: nodetest.Cluster("pve"), AsOf: nodetest.AsOf(), Losses: []*witnessv1.ClusterLoss{
			{Host: "pve1", Prediction: &witnessv1.Prediction{Fate: witnessv1.Fate_FATE_DOWN, Reason: "WITNESS_LOST", Detail: "pve2 would need the witness for quorum"}},
			{Host: "pve2", Prediction: &witnessv1.Prediction{Fate: witnessv1.Fate_FATE_SERVES, Host: "pve1"}},
			{Prediction: &witnessv1.Prediction{Fate: witnessv1.Fate_FATE_SERVES}},
		}})
		c.expectGolden("cluster-explain", "cluster explain pve --exit-code")
	})
}

func TestClusterChanges(t *testing.T) {
	withHarness(t, func(c *harness) {
		for _, line := range []string{
			"cluster add pve", "cluster add pve a b c", "cluster add pve a a", "cluster add pve a 'b c'", "cluster add pve a --label x",
			"cluster set pve", "cluster set pve --handover unspecified --label a=b", "cluster set pve --label a=b --no-labels",
			"cluster force pve", "cluster show \xff", "token create --host a --cluster ''", "events --pair a --cluster b",
		} {
			c.expect(line, exitUsage)
		}
		pve := nodetest.Cluster("pve")
		c.Say("AddClusterNode", &witnessv1.AddClusterNodeResponse{Cluster: pve})
		c.expect("cluster add pve pve1 pve2 --label a=b", exitDone, "pve1 is in cluster pve")
		c.expectSent("AddClusterNode", &witnessv1.AddClusterNodeRequest{Cluster: "pve", Host: "pve2", Labels: []string{"a=b"}, By: "ann@desk"})
		c.Say("SetCluster", &witnessv1.SetClusterResponse{Cluster: pve})
		for flags, want := range map[string]*witnessv1.SetClusterRequest{
			"--handover auto": {Handover: witnessv1.Handover_HANDOVER_AUTO}, "--no-labels": {SetLabels: true},
			"--label a=b": {SetLabels: true, Labels: []string{"a=b"}},
		} {
			want.Cluster, want.By = "pve", "ann@desk"
			c.expect("cluster set pve "+flags, exitDone, "pve: whole")
			c.expectSent("SetCluster", want)
		}
		c.Say("RemoveCluster", &witnessv1.RemoveClusterResponse{Cluster: pve})
		c.expect("cluster remove pve --force", exitDone, "pve is removed", "cluster leave")
		c.expectSent("RemoveCluster", &witnessv1.RemoveClusterRequest{Cluster: "pve", Force: true, By: "ann@desk"})
		if c.expect("cluster remove pve", exitDone); strings.Contains(c.allOutput(), "cluster leave") {
			t.Errorf("a warning, although both nodes were checked:\n%s", c.allOutput())
		}
		unchecked := nodetest.Cluster("pve", func(c *witnessv1.Cluster) { c.Nodes[1].Reporting = false })
		c.Say("RemoveCluster", &witnessv1.RemoveClusterResponse{Cluster: unchecked})
		c.expect("cluster remove pve", exitDone, "pve is removed", "cluster leave")
	})
}

func TestClusterToken(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.Keeps()
		const line = "token create --host pve1 --cluster pve --endpoint w2:7401"
		c.Say("CreateToken", &witnessv1.CreateTokenResponse{Token: "secret"})
		c.Fail("AddClusterNode", nodetest.Refusal(codes.AlreadyExists, "NAME_TAKEN", "pve is a pair", ""))
		if c.expect(line, exitRefused, "no pair or cluster has"); c.out.String() != "" || len(c.Calls("RevokeToken")) != 1 {
			t.Errorf("after a refusal, the token was printed or not revoked:\n%s", c.allOutput())
		}
		c.Say("AddClusterNode", &witnessv1.AddClusterNodeResponse{Cluster: nodetest.Cluster("pve")})
		const want = "cluster,pve1,w1:7401,w2:7401,w3:7401,secret"
		if c.expect(line, exitDone); c.out.String() != want+"\n" {
			t.Errorf("got %q, want %q", c.out, want)
		}
		c.expect(line+" -o json", exitDone, want)
	})
}

func TestClusterForce(t *testing.T) {
	type cluster = *witnessv1.Cluster
	for _, tt := range []struct {
		name, flags, typed string
		after              func(cluster) // changes the state from 3 s after the request
		lost               bool          // the first response
		code               int
		text               string
	}{
		{name: "confirmed", text: "nfs2 has confirmed the vote"},
		{name: "prompt", typed: "nfs1", text: "Is nfs1 powered off?"},
		{name: "wrong name", typed: "nfs2", code: exitFailed, text: "nothing was changed"},
		{name: "lost response", lost: true, text: "nfs2 has confirmed the vote"},
		{name: "no wait", flags: " --wait=false", text: "recorded for nfs2"},
		{name: "unconfirmed", after: func(m cluster) { m.Nodes[1].Report.Confirmed = false }, code: exitNotDone, text: "TIMED_OUT"},
		{name: "earlier report", after: func(m cluster) { m.Nodes[1].Report.Revision-- }, code: exitNotDone, text: "TIMED_OUT"},
		{name: "overdue report", after: func(m cluster) { m.Nodes[1].Reporting = false }, code: exitNotDone, text: "TIMED_OUT"},
		{name: "no quorum", after: func(m cluster) { m.Nodes[1].Report.Quorate = false }, code: exitNotDone, text: "reports no quorum"},
		{name: "moved again", after: nodetest.WithoutVote, code: exitNotDone, text: "moved to nfs1"},
		{name: "removed", after: func(m cluster) { m.Id = "other" }, code: exitUnreached, text: "cluster show nfs"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withHarness(t, func(c *harness) {
				recorded, final := nodetest.Cluster("nfs", nodetest.WithoutVote), nodetest.Cluster("nfs", nodetest.OnSecondNode)
				if recorded.Holder = "nfs2"; tt.after != nil {
					tt.after(final)
				}
				c.SetClusters(nodetest.Cluster("nfs", nodetest.WithoutVote))
				defer time.AfterFunc(3*time.Second, func() { c.SetClusters(final) }).Stop()
				c.Do("ForceCluster", func(_ nodetest.Call, send func(proto.Message) error) error {
					c.SetClusters(recorded)
					if c.Fail("ForceCluster", nodetest.Refusal(codes.Aborted, "STALE_EPOCH", "it has moved", "")); tt.lost {
						return nodetest.Refusal(codes.Unknown, "OUTCOME_UNKNOWN", "the leader changed", "")
					}
					return send(&witnessv1.ForceClusterResponse{Cluster: recorded})
				})
				line := "cluster force nfs --host-off nfs1" + tt.flags
				if tt.typed != "" {
					c.useTerminal(tt.typed)
					line = "cluster force nfs"
				}
				if c.expect(line, tt.code, tt.text); tt.code == exitFailed && len(c.Calls("ForceCluster")) == 0 {
					return
				}
				c.expectSent("ForceCluster", &witnessv1.ForceClusterRequest{Cluster: "id-nfs", ExpectedEpoch: 4, HostOff: "nfs1", By: "ann@desk"})
				if waited := c.took >= 3*time.Second; waited != (tt.flags == "") {
					c.t.Errorf("returned after %v", c.took)
				}
			})
		})
	}
}

func TestClustersInOtherCommands(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.Keeps()
		c.setPair(nodetest.Pair("sales"))
		lost := &witnessv1.ListPredictionsResponse{AsOf: nodetest.AsOf(), Hosts: []string{"sap2"}, VotersLeft: 3, VotersNeeded: 2}
		c.Say("ListPredictions", lost)
		if c.expect("what-if --lose host=sap2 -o json", exitDone); strings.Contains(c.out.String(), "cluster") {
			t.Errorf("a witness without clusters mentions them:\n%s", c.out)
		}
		c.SetClusters(nodetest.Cluster("pve"), nodetest.Cluster("sap", nodetest.OnSecondNode))
		c.Say("ListCampaigns", &witnessv1.ListCampaignsResponse{})
		c.expectGolden("host-list-clusters", "host list")
		c.expect("events --cluster pve", exitDone)
		c.expectSent("ListEvents", &witnessv1.ListEventsRequest{Pair: "pve", Limit: 50})
		s := nodetest.Status()
		s.Clusters = new(uint32(2))
		c.Say("GetStatus", s)
		c.expect("status", exitDone, "2 clusters: 1 on one node, 1 whole")

		lost.Clusters = []*witnessv1.Prediction{
			{Pair: "sap", Fate: witnessv1.Fate_FATE_UNKNOWN, Detail: "sap1 is not reporting"}, {Pair: "pve", Fate: witnessv1.Fate_FATE_SERVES},
		}
		c.expectGolden("what-if-clusters", "what-if --lose host=sap2 --exit-code")
		c.Fail("StartCampaign", nodetest.Refusal(codes.InvalidArgument, "BAD_REQUEST", "no paired host matches", "use KEY=VALUE"))
		c.expect("host drain sap2", exitRefused, "sap2 is a node of cluster sap")
		c.expect("host drain db9", exitRefused, "use KEY=VALUE")
		drain := &witnessv1.Campaign{Id: "drain-1", Hosts: lost.Hosts, Outcome: &witnessv1.CampaignOutcome{Done: true}}
		c.Say("StartCampaign", &witnessv1.StartCampaignResponse{Campaign: drain})
		c.Say("WatchCampaign", &witnessv1.WatchCampaignResponse{Campaign: drain})
		c.expect("host drain sap2", exitNotDone, "do NOT reboot sap2: cluster sap may lose quorum")
		lost.Hosts[0] = "pve1" // the other cluster's trouble does not concern this host
		c.expect("host drain pve1", exitDone, "a drain moves no cluster resources")
		c.Fail("ListClusters", nodetest.Refusal(codes.Unavailable, "NO_LEADER", "no leader", ""))
		c.expect("host drain pve1", exitUnreached, "do not reboot")
		c.expect("status", exitDone, "cannot list the corosync clusters")
	})
}
