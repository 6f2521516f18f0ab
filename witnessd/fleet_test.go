package witnessd_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestTeamCampaigns: a team may start, see and stop exactly the campaigns that stay within its pairs.
func TestTeamCampaigns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, ctx, labels := newTLSWorld(t), t.Context(), []string{"team=payroll"}
		admin := w.adminClient("n1")
		if _, err := admin.CreatePair(ctx, &witnessv1.CreatePairRequest{Name: "stock", Primary: "a",
			Members: []*witnessv1.Member{{Host: "a", Instance: "second"}, {Host: "d"}}}); err != nil {
			t.Fatal(err)
		}
		if _, err := admin.SetLabels(ctx, &witnessv1.SetLabelsRequest{Pair: "sales", Labels: labels}); err != nil {
			t.Fatal(err)
		}
		team := witnessv1.NewAdminServiceClient(w.dialAs(w.anyFollower(),
			identity.Identity{Kind: identity.User, Role: identity.Admin, Name: "ann", Labels: labels}, w.pki))
		if _, err := team.ListCampaigns(ctx, &witnessv1.ListCampaignsRequest{}); reasonOf(err) != "PERMISSION_DENIED" {
			t.Errorf("a client of an earlier release gets %v", err)
		}
		ctx = wire.AcceptTeamScope(ctx)
		schedule := func(c witnessv1.AdminServiceClient, text, reason string) string {
			t.Helper()
			later := &witnessv1.ScheduledOrder{At: timestamppb.New(time.Now().Add(time.Hour)), Order: &witnessv1.CampaignOrder{}}
			if err := prototext.Unmarshal([]byte("kind: CAMPAIGN_KIND_"+text), later.GetOrder()); err != nil {
				t.Fatal(err)
			}
			m, err := c.StartCampaign(ctx, &witnessv1.StartCampaignRequest{Scheduled: later})
			if reasonOf(err) != reason {
				t.Errorf("%s: got %v, want %q", text, err, reason)
			}
			return m.GetCampaign().GetId()
		}
		schedule(team, `DRAIN where: "host=b"`, "PERMISSION_DENIED")
		schedule(team, `SITE_SWITCH where: "host=a" to: "host=b"`, "PERMISSION_DENIED")
		schedule(team, `RESTART pairs: "stock"`, "UNKNOWN_PAIR")
		schedule(team, `RESTART selector {patterns: "*" restart_pending: true}`, "BAD_REQUEST")
		own, foreign := schedule(team, `RESTART selector {patterns: "*"}`, ""), schedule(admin, `RESTART pairs: "stock"`, "")

		list, err := team.ListCampaigns(ctx, &witnessv1.ListCampaignsRequest{})
		if len(list.GetCampaigns()) != 1 || strings.Contains(list.String(), "stock") {
			t.Errorf("the team sees %v, %v", list, err)
		}
		_, err = team.CancelOperation(ctx, &witnessv1.CancelOperationRequest{Pair: "sales"})
		if !strings.Contains(fmt.Sprint(err), "witnessctl fleet stop "+own) {
			t.Errorf("the refusal does not name the schedule: %v", err)
		}
		_, err = team.StopCampaign(ctx, &witnessv1.StopCampaignRequest{Campaign: foreign})
		wantReason(t, err, "NO_SUCH_CAMPAIGN")
		if _, err = team.StopCampaign(ctx, &witnessv1.StopCampaignRequest{Campaign: own}); err != nil {
			t.Error(err)
		}
		_, err = team.ReplaceMirror(ctx, &witnessv1.ReplaceMirrorRequest{Pair: "sales", Member: &witnessv1.Member{Host: "d"}})
		wantReason(t, err, "PERMISSION_DENIED")
		_, err = team.SetReplica(ctx, &witnessv1.SetReplicaRequest{Pair: "sales", Replica: &witnessv1.Replica{Member: &witnessv1.Member{Host: "d"}}})
		wantReason(t, err, "PERMISSION_DENIED")
	})
}

func TestDrainBindsLaterCommands(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, ctx := newWorld(t, "n1", "n2", "b"), t.Context()
		w.createSales(w.waitLeader())
		w.startAgent("a", "n1")
		w.startAgent("b", "n1")
		time.Sleep(10 * time.Second)
		if o := w.completeCampaign(orderDrain("host=b")); !o.GetDone() {
			t.Fatal(o)
		}
		_, err := w.witnessClient("n1").RemoveNode(ctx, &witnessv1.RemoveNodeRequest{Id: "n2"})
		wantReason(t, err, "HOST_DRAINED")
		_, err = w.adminClient("n1").CreatePair(ctx, &witnessv1.CreatePairRequest{Name: "stock", Primary: "b",
			Members: []*witnessv1.Member{{Host: "b", Instance: "second"}, {Host: "c"}}})
		wantReason(t, err, "HOST_DRAINED")
		lost := []string{"campaign=" + w.getPair("n1").GetDrained()[0].GetCampaign()}
		m, err := w.adminClient("n1").ListPredictions(ctx, &witnessv1.ListPredictionsRequest{Lost: lost})
		if got := fmt.Sprint(m.GetHosts(), m.GetNodes()); got != "[b] [b]" {
			t.Errorf("%s selects %s, %v; want host and node b", lost, got, err)
		}
	})
}

// TestConcurrentRemovalsKeepADrainSafe: two of five nodes can go, but after a third the quorum needs the drained b.
func TestConcurrentRemovalsKeepADrainSafe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3", "n4", "b")
		w.createSales(w.waitLeader())
		w.startAgent("a", "n1")
		w.startAgent("b", "n1")
		time.Sleep(10 * time.Second)
		if o := w.completeCampaign(orderDrain("host=b")); !o.GetDone() {
			t.Fatal(o)
		}
		leader := w.waitLeader()
		client, results := w.witnessClient(leader), make(chan error)
		for _, id := range slices.DeleteFunc([]string{"n4", "n3", "n2", "n1"}, func(id string) bool { return id == leader })[:3] {
			go func() {
				_, err := client.RemoveNode(t.Context(), &witnessv1.RemoveNodeRequest{Id: id})
				results <- err
			}()
		}
		if got := reasonOf(<-results) + reasonOf(<-results) + reasonOf(<-results); got != "HOST_DRAINED" {
			t.Errorf("refusals: %q; want exactly one, HOST_DRAINED", got)
		}
	})
}

// TestNodeIsFoundByItsMachine: no node shares its name or an advertised address with a host.
func TestNodeIsFoundByItsMachine(t *testing.T) {
	t.Parallel()
	for second, ready := range map[string]bool{"n2-on-a": false, "n2-on-b": true} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, "n1-on-a", second, "n3-on-c")
			w.createSales(w.waitLeader())
			w.startAgent("a", second)
			w.startAgent("b", second)
			time.Sleep(10 * time.Second)
			if c := w.getPair(second).GetCondition(); strings.Contains(c.String(), "WITNESS_LOST") == ready {
				t.Errorf("with %s: %v", second, c)
			}
		})
	}
}

// TestNewLeaderFindsTheNodesOfADrainedSite: n1 is in the north, and the others are in the south.
func TestNewLeaderFindsTheNodesOfADrainedSite(t *testing.T) {
	t.Parallel()
	for site, safe := range map[string]bool{"site=north": true, "site=south": false} {
		synctest.Test(t, func(t *testing.T) {
			w, ctx := newWorld(t, "n1", "n2", "n3"), t.Context()
			w.createSales(w.waitLeader())
			a, b := w.startAgent("a", "n1"), w.startAgent("b", "n1")
			a.updateReport(func(r *witnessv1.PairReport) { r.Member.Place = []string{"site=east"} })
			b.updateReport(func(r *witnessv1.PairReport) { r.Member.Place = []string{site} })
			time.Sleep(10 * time.Second)
			a.setSilent(true) // the drain waits for its report
			time.Sleep(100 * time.Millisecond)
			_, err := w.adminClient("n1").StartCampaign(ctx, &witnessv1.StartCampaignRequest{Order: orderDrain(site)})
			if err != nil {
				t.Fatal(err)
			}
			if _, err = w.witnessClient("n1").TransferLeadership(ctx, &witnessv1.TransferLeadershipRequest{}); err != nil {
				t.Fatal(err)
			}
			a.setSilent(false)
			time.Sleep(20 * time.Second)
			m, err := w.adminClient("n1").ListCampaigns(ctx, &witnessv1.ListCampaignsRequest{})
			if err != nil || m.GetCampaigns()[0].GetOutcome().GetDone() != safe {
				t.Errorf("%s: got %v, %v; want done: %v", site, m, err, safe)
			}
		})
	}
}

// TestClusterPartnerIsInADrainedPlace: x has no pair, so the drain of its room does not list it.
func TestClusterPartnerIsInADrainedPlace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _ := newMirrorWorld(t)
		w.createPair("n1", "other", "d", "c")
		w.startAgent("d", "n1")
		w.formCluster(w.startAgent("x", "n1"), w.startAgent("c", "n1"))
		w.expectClusterRisk(orderDrain("room=1"), "")
		w.expectClusterRisk(orderDrain("host=c"), "its other node, x, is drained")
	})
}
