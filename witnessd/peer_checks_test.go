package witnessd_test

import (
	"crypto/x509"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/witnessd/witnessd/internal/identity"
	statusview "github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// wantSpare checks how many nodes may fail, and that the status has the given texts or, without any, no problem.
func (w *world) wantSpare(mayFail int, texts ...string) {
	w.t.Helper()
	s := w.fullStatus(w.waitLeader())
	got := statusview.View{Zone: time.UTC}.Status(s, false)
	_, hasProblem := statusview.ProblemStyle(s.GetNodes()...)
	if statusview.Voters(s).MayFail() != mayFail || hasProblem != (len(texts) > 0) ||
		slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(got, text) }) {
		w.t.Errorf("want that %d may fail, and %q; got\n%s", mayFail, texts, got)
	}
}

func (w *world) hasProblemMetric(id, code string) bool {
	return strings.Contains(w.scrapeMetrics(w.t, id), `witnessd_node_problem_info{code="`+code+`",severity="warning"} 1`)
}

func (w *world) leaderAndFollowers() (leader, one, other string) {
	leader = w.waitLeader()
	followers := slices.DeleteFunc(slices.Clone(w.ids), func(id string) bool { return id == leader })
	return leader, followers[0], followers[1]
}

// Probes raise nothing in a healthy witness, nor about a node that is down, and a start needs no time to be proven.
func TestProbesAreQuiet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		logged := &lines{}
		w := (&world{t: t, pki: newPKI(t, "house"), logs: slog.New(slog.NewTextHandler(logged, nil))}).startNodes("n1", "n2", "n3")
		leader, one, other := w.leaderAndFollowers()
		w.wantSpare(1)
		time.Sleep(5 * time.Second)
		before := len(logged.linesWith("level="))
		time.Sleep(15 * time.Second)
		if news := logged.linesWith("level=")[before:]; len(news) > 0 {
			t.Errorf("an idle witness logs %v", news)
		}
		for line := range strings.Lines(w.scrapeMetrics(t, one)) {
			if strings.HasPrefix(line, "witnessd_turned_away_total") && !strings.HasSuffix(line, " 0\n") {
				t.Error(line)
			}
		}
		w.stop(one)
		for range 10 {
			time.Sleep(time.Second)
			if w.wantSpare(0); w.hasProblemMetric(other, "link") {
				t.Errorf("%s is blamed for %s being down", other, one)
			}
		}
		w.run(one, w.nodeConfig(one))
		w.waitUntil("it is back", 15*time.Second, func() bool {
			s := w.fullStatus(leader)
			return statusview.Voters(s).Active == 3 &&
				!slices.ContainsFunc(s.GetNodes(), func(n *witnessv1.NodeStatus) bool { return !n.GetReachable() })
		})
		w.wantSpare(1)
	})
}

func TestFollowersCannotConnect(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		leader, one, other := w.leaderAndFollowers()
		w.net.CutBoth(one, other)
		time.Sleep(10 * time.Second)
		w.wantSpare(0, one+" cannot open a new connection to "+other+": Raft port")
		if !w.hasProblemMetric(one, "link") || w.hasProblemMetric(leader, "link") {
			t.Error("the metric is not on the followers only")
		}
		_, err := w.witnessClient(leader).RemoveNode(t.Context(), &witnessv1.RemoveNodeRequest{Id: leader})
		wantReason(t, err, "QUORUM_AT_RISK")
		for lost, left := range map[string]uint32{leader: 1, one: 2} {
			m, err := w.adminClient(leader).ListPredictions(t.Context(), &witnessv1.ListPredictionsRequest{Lost: []string{"node=" + lost}})
			if m.GetVotersLeft() != left {
				t.Errorf("without %s: %v, %v", lost, m, err)
			}
		}
		w.net.HealAll()
		w.wantSpare(1)

		// Either end may be the faulty one, so the end that is not blamed can be removed too.
		w.net.CutBoth(one, other)
		time.Sleep(10 * time.Second)
		if _, err := w.witnessClient(leader).RemoveNode(t.Context(), &witnessv1.RemoveNodeRequest{Id: other}); err != nil {
			t.Error(err)
		}
	})
}

// A successor would depend on new connections to the node with the wrong clock, which may refuse every certificate.
func TestWrongClockKeepsLeadWithoutSpare(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		leader, one, _ := w.leaderAndFollowers()
		time.Sleep(5 * time.Second)
		w.stop(one)
		time.Sleep(5 * time.Second)
		w.clockErrors.Store(leader, 2*time.Hour)
		time.Sleep(10 * time.Second)
		if w.waitLeader() != leader {
			t.Fatal("the leader has handed over")
		}
		w.run(one, w.nodeConfig(one))
		w.waitUntil("it hands over", time.Minute, func() bool { return w.waitLeader() != leader })
	})
}

// Open connections hide a certificate that the other nodes refuse, and only a follower's calls would need it.
func TestCertificateThatPeersRefuse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPKI(t, "house")
		w := (&world{t: t, pki: p}).startNodes("n1", "n2", "n3")
		_, one, _ := w.leaderAndFollowers()
		cert := p.certsOfKinds(identity.Node)[slices.Index(w.ids, one)]
		p.house.RestrictUsage(cert.files, x509.ExtKeyUsageServerAuth)
		time.Sleep(3 * time.Second)
		w.wantSpare(0, one+" has certificate files that would cut it off", "clientAuth")

		p.house.At(time.Now()).Replace(cert.files, cert.who, time.Minute)
		time.Sleep(3 * time.Second)
		w.wantSpare(1)
		time.Sleep(70 * time.Second)
		w.wantSpare(0, one+" cannot open a new connection", "bad certificate", "check the certificates")
	})
}

func TestWrongClock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, pki: newPKI(t, "house")}
		w.pki.signs = w.pki.writeCAFiles(t.TempDir())
		w.startNodes("n1", "n2", "n3")
		wrong, one, other := w.leaderAndFollowers()
		w.createSales(wrong)
		w.startAgent("a", one)
		w.startAgent("b", other)
		w.untilArmed()
		w.enrollHost("db1")
		schedule := func(in time.Duration) error {
			_, err := w.adminClient(one).StartCampaign(t.Context(), &witnessv1.StartCampaignRequest{
				Scheduled: &witnessv1.ScheduledOrder{At: timestamppb.New(time.Now().Add(in)), Order: &witnessv1.CampaignOrder{
					Kind: witnessv1.CampaignKind_CAMPAIGN_KIND_RESTART, Pairs: []string{"sales"},
				}}})
			return err
		}
		wantWaiting := func() {
			t.Helper()
			m, err := w.adminClient(one).ListCampaigns(t.Context(), &witnessv1.ListCampaignsRequest{})
			if len(m.GetCampaigns()) != 1 || m.GetCampaigns()[0].GetOutcome() != nil {
				t.Errorf("the scheduled restart has not waited: %v, %v", m, err)
			}
		}
		if err := schedule(time.Hour); err != nil {
			t.Fatal(err)
		}

		w.clockErrors.Store(wrong, 2*time.Hour)
		_, err := witnessv1.NewEnrollServiceClient(w.conn(wrong)).CreateToken(t.Context(), &witnessv1.CreateTokenRequest{Host: "db2"})
		if !strings.Contains(fmt.Sprint(err), "2h0m0s ahead of "+one) {
			t.Errorf("a token right after the jump: %v", err)
		}
		time.Sleep(5 * time.Second)
		if w.waitLeader() == wrong || !w.hasProblemMetric(wrong, "clock") {
			t.Error("the node with the wrong clock still leads, or lacks the metric")
		}
		w.wantSpare(0, wrong+" has a clock that is 2h0m0s ahead")
		w.enrollHost("db2")
		wantWaiting()

		// No clock has a majority, so no node acts by its own, and none hands over.
		w.clockErrors.Store(one, 3*time.Hour)
		w.clockErrors.Store(other, 4*time.Hour)
		time.Sleep(5 * time.Second)
		w.wantSameTerm(w.waitLeader())
		w.wantSpare(0, "no majority shows which is right")
		if err := schedule(10 * time.Hour); !strings.Contains(fmt.Sprint(err), "has a clock") {
			t.Errorf("scheduling returns %v", err)
		}
		wantWaiting()

		w.clockErrors.Clear()
		time.Sleep(5 * time.Second)
		w.wantSpare(1)
		wantWaiting()
	})
}
