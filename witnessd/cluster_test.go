package witnessd_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd"
)

// TestClusterOverLeaders: a lone node's leased vote, relayed by a follower, outlasts the loss of the leader.
func TestClusterOverLeaders(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		pager, hooks := &receiver{}, pagerWebhook(t)
		hooks[0].Events, hooks[0].Pairs = []string{"CLUSTER_VOTE_MOVED"}, []string{"pve"}
		w := newWorldWith(t, hooks, pager, "n1", "n2", "n3")
		leader, follower := w.waitLeader(), w.anyFollower()
		a, b := w.formCluster(w.startAgent("a", follower), w.startAgent("b", follower))
		set, err := w.adminClient(follower).SetCluster(t.Context(), &witnessv1.SetClusterRequest{
			Cluster: "pve", Handover: witnessv1.Handover_HANDOVER_AUTO,
		})
		if set.GetCluster().GetHandover() != witnessv1.Handover_HANDOVER_AUTO {
			t.Fatalf("set: %v, %v", set, err)
		}
		a.EnterRing(14, 1)
		b.EnterRing(14, 2)
		w.waitUntil("a has the vote", 3*time.Second, a.HasVote)
		w.net.Isolate(leader)
		expectHolder(t, 2*vote.DefaultTimeout.Lease(), a, b)
		c := w.getCluster().GetCluster()
		if c.GetHolder() != "a" || c.GetEpoch() != 2 || c.GetReady() || c.GetNodes()[1].GetReason() != "OUTRANKED" {
			t.Errorf("on the next leader: %v", c)
		}
		if !pager.hasReceived("CLUSTER_VOTE_MOVED") || pager.hasReceived("CLUSTER_WHOLE") {
			t.Errorf("the webhook got %v", pager.uniqueEvents())
		}
		expectSeries(t, w.scrapeMetrics(t, w.waitLeader()), map[string]float64{
			`witnessd_cluster_state_info{cluster_name="pve",state="one_node"}`: 1,
			`witnessd_cluster_ready{cluster_name="pve"}`:                       0,
			`witnessd_cluster_handover_auto{cluster_name="pve"}`:               1,
			`witnessd_cluster_host_holder{cluster_name="pve",host="a"}`:        1,
			`witnessd_cluster_host_vote{cluster_name="pve",host="b"}`:          0,
		})
		if strings.Contains(w.scrapeMetrics(t, w.anyFollower()), "witnessd_cluster_") {
			t.Error("a follower exports clusters")
		}
	})
}

// TestClusterAfterRestore: the backup predates the move of the vote, which must not be given out again (rule C6).
func TestClusterAfterRestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		w.waitLeader()
		a, b := w.formCluster(w.startAgent("a", "n1"), w.startAgent("b", "n1"))
		backup, c := w.takeBackup(), restoreConfig(t)
		a.agent.setSilent(true)
		a.EnterRing(14, 1)
		b.EnterRing(14, 2)
		w.waitUntil("b has the vote", 7*time.Second, b.HasVote)
		b.agent.setSilent(true)
		for _, id := range w.ids {
			w.stop(id)
		}
		if got, err := witnessd.Restore(c, bytes.NewReader(backup), 7, nil); err != nil || got.Clusters != 1 {
			t.Fatalf("restore: %+v, %v", got, err)
		}
		w.ids, w.disks = []string{"n1"}, nil
		w.run("n1", c)
		defer w.stop("n1") // before its directory is removed
		a.agent.setSilent(false)
		expectHolder(t, 20*time.Second, b, a)
		if got := a.lastAnswer(); got.GetReason() != "CLUSTER_UNVERIFIED" {
			t.Errorf("a is answered with %v", got)
		}
		b.agent.setSilent(false)
		expectHolder(t, 3*time.Second, b, a)
		if got := w.getCluster().GetCluster(); got.GetHolder() != "b" {
			t.Errorf("after both have reported: %v", got)
		}
	})
}

func TestForceClusterAfterRecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newOnDisk(t)
		a, _ := d.formCluster(d.a, d.b)
		d.stopAll()
		d.b.leave()
		if got := d.mustRecover(d.configOf("n1"), witnessd.RecoveryAlone); got.Clusters != 1 {
			t.Fatalf("recovered %+v", got)
		}
		a.EnterRing(14, 1)
		d.ids = []string{"n1"}
		d.run("n1", d.configOf("n1"))
		time.Sleep(20 * time.Second)
		c := d.getCluster().GetCluster()
		if c.GetState() != witnessv1.ClusterState_CLUSTER_STATE_NO_VOTE || a.HasVote() {
			t.Fatalf("after the recovery: %v", c)
		}
		force := &witnessv1.ForceClusterRequest{Cluster: "pve", HostOff: "b"}
		_, err := d.adminClient("n1").ForceCluster(t.Context(), force)
		wantReason(t, err, "STALE_EPOCH")
		force.ExpectedEpoch = c.GetEpoch()
		if _, err := d.adminClient("n1").ForceCluster(t.Context(), force); err != nil {
			t.Fatal(err)
		}
		d.waitUntil("a has the vote", time.Second, a.HasVote)
		_, err = d.adminClient("n1").RemoveCluster(t.Context(), &witnessv1.RemoveClusterRequest{Cluster: "pve"})
		wantReason(t, err, "VOTE_HELD")
	})
}

// TestClusterReports: an agent's warnings count, and an invalid report costs only the vote.
func TestClusterReports(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, primary, mirror := armedPair(t)
		a, b := w.formCluster(primary, mirror)
		expectNotReady := func(code string) {
			t.Helper()
			m := w.getCluster()
			list := m.GetCluster().GetWarnings()
			if m.GetCluster().GetReady() || len(list) != 1 || list[0].GetCode() != code || list[0].GetHost() != "a" ||
				m.GetLosses()[1].GetPrediction().GetFate() != witnessv1.Fate_FATE_UNKNOWN {
				t.Errorf("got %v, want it not ready because of %s", m, code)
			}
		}
		a.editReports(func(r *witnessv1.ClusterReport) {
			r.JoinRequest, r.Warnings = "join", []*witnessv1.Warning{{Code: "host_certificate", NotReady: true}}
		})
		expectNotReady("host_certificate")
		if m := b.lastAnswer(); m.GetName() != "pve" || m.GetPartner() != "a" || m.GetReason() != "" ||
			m.GetPartnerReport().GetJoinRequest() != "join" || len(m.GetPartnerReport().GetWarnings()) > 0 {
			t.Errorf("the partner is answered with %v", m)
		}
		st, err := w.witnessClient("n1").GetStatus(t.Context(), &witnessv1.GetStatusRequest{})
		if st.GetClusters() != 1 || !slices.Equal(st.GetCertWarnings(), []string{"a"}) {
			t.Errorf("status: %v, %v", st, err)
		}
		if a.editReports(nil); !w.getCluster().GetCluster().GetReady() {
			t.Error("the cluster is not ready again")
		}

		a.editReports(func(r *witnessv1.ClusterReport) { r.Timeout = nil })
		expectNotReady("cluster_report_invalid")
		leases := primary.leaseCount()
		time.Sleep(vote.DefaultTimeout.Lease())
		if a.HasVote() || a.lastAnswer().GetReason() != "INVALID_REPORT" || b.lastAnswer().GetPartnerReport() != nil {
			t.Errorf("invalid reports count: %v, %v", a.lastAnswer(), b.lastAnswer())
		}
		if n := primary.leaseCount() - leases; n < 8 || len(primary.sessionErrors()) > 0 {
			t.Errorf("the host's pair got %d leases; sessions ended with %v", n, primary.sessionErrors())
		}
	})
}

func TestAdviceAfterClusterLeave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1")
		a, _ := w.formCluster(w.startAgent("a", w.waitLeader()), w.startAgent("b", "n1"))
		for left, want := range map[bool]string{false: "start corosync-qdevice", true: "witnessctl cluster remove pve"} {
			a.editReports(func(r *witnessv1.ClusterReport) {
				r.Qdevice, r.Ring, r.Members, r.Unused = witnessv1.QdeviceState_QDEVICE_STATE_DOWN, nil, nil, left
			})
			list := w.getCluster().GetCluster().GetWarnings()
			if len(list) != 1 || !strings.Contains(list[0].GetRemedy(), want) {
				t.Errorf("got %v, want the advice %q", list, want)
			}
		}
	})
}

// TestClusterPredictions: neither host has a database, and the second also runs the witness.
func TestClusterPredictions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1")
		w.formCluster(w.startAgent("a", w.waitLeader()), w.startAgent("n1", "n1"))
		admin := w.adminClient("n1")
		for lost, want := range map[string]string{
			"host=a": "FATE_SERVES n1", "room=1": "FATE_SERVES n1", "node=n1": "FATE_SERVES ",
			"room=2": "FATE_DOWN WITNESS_LOST", "room=1 room=2": "FATE_DOWN HOSTS_LOST",
		} {
			m, err := admin.ListPredictions(t.Context(), &witnessv1.ListPredictionsRequest{Lost: strings.Fields(lost)})
			if len(m.GetClusters()) != 1 {
				t.Fatalf("without %s: %v, %v", lost, m, err)
			}
			if p := m.GetClusters()[0]; p.GetFate().String()+" "+p.GetHost()+p.GetReason() != want {
				t.Errorf("without %s: %v, want %s", lost, p, want)
			}
		}
		if losses := w.getCluster().GetLosses(); len(losses) != 3 || losses[1].GetPrediction().GetReason() != "WITNESS_LOST" {
			t.Errorf("losses: %v", losses)
		}
		if c := w.getCluster().GetCluster(); c.GetReady() || len(c.GetWarnings()) != 1 || c.GetWarnings()[0].GetHost() != "n1" {
			t.Errorf("got %v, want it not ready because of n1", c)
		}
		if m, err := admin.ListCampaigns(t.Context(), &witnessv1.ListCampaignsRequest{}); err != nil || len(m.GetFree()) > 0 {
			t.Errorf("unused hosts: %v, %v", m, err)
		}
	})
}

// TestClusterRights: a user who is limited by labels sees and changes only matching clusters, and is audited.
func TestClusterRights(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, ctx := newTLSWorld(t), t.Context()
		w.addCluster("pve", "a", "b", "a")
		w.addCluster("other", "c")
		ann := witnessv1.NewAdminServiceClient(w.dialAs(w.anyFollower(), identity.Identity{
			Kind: identity.User, Role: identity.Admin, Name: "ann", Labels: []string{"team=pve"}}, w.pki))
		time.Sleep(time.Second) // until the follower has both
		for _, stale := range []bool{false, true} {
			m, err := ann.ListClusters(ctx, &witnessv1.ListClustersRequest{Stale: stale})
			if all := m.GetClusters(); len(all) != 1 || all[0].GetName() != "pve" || m.GetAsOf().GetStale() != stale ||
				stale != (all[0].GetState() == witnessv1.ClusterState_CLUSTER_STATE_UNKNOWN) {
				t.Errorf("stale %t: %v, %v", stale, m, err)
			}
			_, err = ann.GetCluster(ctx, &witnessv1.GetClusterRequest{Cluster: "other", Stale: stale})
			wantReason(t, err, "UNKNOWN_CLUSTER")
		}
		_, err := ann.RemoveCluster(ctx, &witnessv1.RemoveClusterRequest{Cluster: "other"})
		wantReason(t, err, "UNKNOWN_CLUSTER")
		_, err = ann.SetCluster(ctx, &witnessv1.SetClusterRequest{Cluster: "pve", SetLabels: true})
		wantReason(t, err, "PERMISSION_DENIED")
		_, err = ann.ListPredictions(ctx, &witnessv1.ListPredictionsRequest{Lost: []string{"host=c"}})
		wantReason(t, err, "BAD_REQUEST")
		_, err = ann.ListEvents(ctx, &witnessv1.ListEventsRequest{Pair: "other"})
		wantReason(t, err, "UNKNOWN_PAIR")

		if _, err = ann.RemoveCluster(ctx, &witnessv1.RemoveClusterRequest{Cluster: "pve"}); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"", "pve"} {
			m, err := ann.ListEvents(ctx, &witnessv1.ListEventsRequest{Pair: name, Limit: 2})
			if e := m.GetEvents(); len(e) != 2 || e[0].GetKind() != "CLUSTER_REMOVED" || e[0].GetBy() != "ann" ||
				e[1].GetCall() != "RemoveCluster" || e[1].GetPairName() != "pve" || e[1].GetBasedOn() != 2 {
				t.Errorf("events of %q after the removal: %v, %v", name, m, err)
			}
		}
	})
}

func TestAddClusterNodeRefusals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		w.addCluster("pve", "x")
		for want, request := range map[string]*witnessv1.AddClusterNodeRequest{
			"NAME_TAKEN":    {Cluster: "pve", Host: "y", Labels: []string{"team=other"}},
			"HOST_CONFLICT": {Cluster: "other", Host: "x"},
			"BAD_REQUEST":   {Host: "y"},
		} {
			_, err := w.adminClient("n1").AddClusterNode(t.Context(), request)
			wantReason(t, err, want)
		}
	})
}

func TestClusterMetrics(t *testing.T) {
	metrics := scrapeClusterMetrics(t)
	const warning = `witnessd_cluster_warning_info{cluster_name="pve",code="x",host="a",severity="warning"}`
	expectSeries(t, metrics, map[string]float64{
		`witnessd_cluster_ready{cluster_name="pve"}`:                   1,
		`witnessd_cluster_epoch{cluster_name="pve"}`:                   1,
		`witnessd_cluster_host_vote{cluster_name="pve",host="a"}`:      1,
		`witnessd_cluster_host_quorate{cluster_name="pve",host="b"}`:   1,
		`witnessd_cluster_host_reporting{cluster_name="pve",host="b"}`: 1,
		`witnessd_facts_total{kind="CLUSTER_WHOLE"}`:                   1,
	})
	if n := strings.Count(metrics, warning); n != 1 {
		t.Errorf("%d series %s, want 1", n, warning)
	}
}
