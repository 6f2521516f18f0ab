package witnessd_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// newMirrorWorld returns a witness with a pair whose mirror, b, is in room 1.
func newMirrorWorld(t *testing.T) (w *world, mirror *host) {
	t.Helper()
	w = newWorld(t, "n1")
	w.createSales(w.waitLeader())
	w.startAgent("a", "n1")
	mirror = w.startAgent("b", "n1")
	mirror.updateReport(func(r *witnessv1.PairReport) { r.Member.Place = []string{"room=1"} })
	w.untilArmed()
	return w, mirror
}

func orderDrain(where string) *witnessv1.CampaignOrder {
	return &witnessv1.CampaignOrder{Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_DRAIN, Where: []string{where}}
}

func (w *world) completeCampaign(order *witnessv1.CampaignOrder) *witnessv1.CampaignOutcome {
	w.t.Helper()
	admin, ctx := w.adminClient("n1"), w.t.Context()
	started, err := admin.StartCampaign(ctx, &witnessv1.StartCampaignRequest{Order: order})
	if err != nil {
		w.t.Fatal(err)
	}
	for range 90 {
		time.Sleep(time.Second)
		m, err := admin.ListCampaigns(ctx, &witnessv1.ListCampaignsRequest{Campaign: started.GetCampaign().GetId()})
		if err != nil {
			w.t.Fatal(err)
		}
		if o := m.GetCampaigns()[0].GetOutcome(); o != nil {
			return o
		}
	}
	w.t.Fatalf("%v has not ended", order)
	return nil
}

// expectClusterRisk checks that a campaign fails because of cluster pve, or is done if why is empty.
func (w *world) expectClusterRisk(order *witnessv1.CampaignOrder, why string) {
	w.t.Helper()
	o := w.completeCampaign(order)
	if o.GetDone() != (why == "") || why != "" && !strings.Contains(o.GetDetail(), "cluster pve may lose quorum ("+why) {
		w.t.Errorf("%v ended as %v, want the risk %q", order, o, why)
	}
}

func TestDrainOfAClusterNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, mirror := newMirrorWorld(t)
		b, c := w.formCluster(mirror, w.startAgent("c", "n1"))
		drain := orderDrain("host=b")
		w.expectClusterRisk(drain, "")

		c.editReports(func(r *witnessv1.ClusterReport) { r.Warnings = []*witnessv1.Warning{{Text: "bad", NotReady: true}} })
		w.expectClusterRisk(drain, "c: bad")

		c.editReports(nil)
		c.agent.setSilent(true)
		time.Sleep(100 * time.Millisecond) // the last report has arrived, and is still fresh
		w.expectClusterRisk(drain, "c is not reporting")

		b.EnterRing(14, 1)
		c.EnterRing(14, 2)
		w.waitUntil("b has the vote", 10*time.Second, b.HasVote)
		c.agent.setSilent(false)
		w.expectClusterRisk(drain, "the nodes are split, and b has the vote")
	})
}

// TestClusterPartnerIsDrained: a drained host may be switched off at any time, so its partner must stay.
func TestClusterPartnerIsDrained(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, mirror := newMirrorWorld(t)
		w.createPair("n1", "other", "d", "c")
		w.startAgent("d", "n1")
		w.formCluster(mirror, w.startAgent("c", "n1"))
		w.expectClusterRisk(orderDrain("host=c"), "")
		const why = "its other node, c, is drained"
		w.expectClusterRisk(&witnessv1.CampaignOrder{
			Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_RUN, Where: []string{"host=b"}, Program: "patch",
		}, why)
		m, err := w.adminClient("n1").ExplainCampaign(t.Context(), &witnessv1.ExplainCampaignRequest{Order: orderDrain("host=b")})
		if !slices.ContainsFunc(m.GetCampaign().GetSteps(), func(s *witnessv1.CampaignStep) bool {
			return s.GetReason() == "NOT_SAFE" && strings.Contains(s.GetDetail(), why)
		}) {
			t.Errorf("dry run: %v, %v", m, err)
		}
		w.expectClusterRisk(orderDrain("host=b"), why)
	})
}

// TestDrainOfAClusterPlace: the cluster's hosts have no pair, and so are not among the drain's hosts.
func TestDrainOfAClusterPlace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _ := newMirrorWorld(t)
		_, y := w.formCluster(w.startAgent("x", "n1"), w.startAgent("y", "n1"))
		w.expectClusterRisk(orderDrain("host=b"), "")
		w.expectClusterRisk(orderDrain("room=1"), "")
		y.editReports(func(r *witnessv1.ClusterReport) { r.Place = []string{"room=1"} })
		w.expectClusterRisk(orderDrain("room=1"), "both nodes would be lost")
	})
}

func TestDrainOfSeveralPlaces(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _ := newMirrorWorld(t)
		_, y := w.formCluster(w.startAgent("x", "n1"), w.startAgent("y", "n1"))
		y.editReports(func(r *witnessv1.ClusterReport) { r.Place = []string{"room=1"} })
		order := orderDrain("host=b")
		order.Where = append(order.Where, "room=1")
		w.expectClusterRisk(order, "both nodes would be lost")
	})
}

// TestPlaceOfAnUnreportedClusterNode: a new leader does not know that x is in room 1.
func TestPlaceOfAnUnreportedClusterNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _ := newMirrorWorld(t)
		x, y := w.formCluster(w.startAgent("x", "n1"), w.startAgent("y", "n1"))
		restartWithout := func(n *clusterNode) {
			n.agent.leave()
			w.stop("n1")
			w.run("n1", w.nodeConfig("n1"))
			w.waitLeader()
			time.Sleep(10 * time.Second)
		}
		restartWithout(x)
		for lost, unknown := range map[string]bool{"room=1": false, "node=n1": false, "room=1 node=n1": true} {
			m, err := w.adminClient("n1").ListPredictions(t.Context(),
				&witnessv1.ListPredictionsRequest{Lost: strings.Fields(lost)})
			if err != nil || (m.GetClusters()[0].GetFate() == witnessv1.Fate_FATE_UNKNOWN) != unknown {
				t.Errorf("without %s: %v, %v", lost, m.GetClusters(), err)
			}
		}
		w.expectClusterRisk(orderDrain("room=1"), "")
		restartWithout(y)
		w.expectClusterRisk(orderDrain("room=1"), "x has not reported")
		w.expectClusterRisk(orderDrain("host=b"), "")
	})
}
