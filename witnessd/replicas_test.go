package witnessd_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// followReplicaOrders is the part of a fake agent that concerns a pair with replicas.
func followReplicaOrders(r *witnessv1.PairReport, p *witnessv1.PairAnswer) {
	r.Followed, r.RequestRevision = p.GetEpoch(), p.GetRevision()
	r.Sole = r.GetServing() && p.GetRight() == witnessv1.Right_RIGHT_SOLE
	r.SiteRequest, r.SiteStandby = witnessv1.SiteRequest_SITE_REQUEST_UNSPECIFIED, p.GetSiteStandby()
	switch {
	case !r.GetServing():
	case p.GetProcedure().GetStep() == witnessv1.ProcedureStep_PROCEDURE_STEP_EXPOSE && !r.GetSole():
		r.Request = witnessv1.Request_REQUEST_EXPOSE
	case p.GetSiteStandby() != "" && !p.GetSiteArmed():
		r.SiteRequest = witnessv1.SiteRequest_SITE_REQUEST_ARM
	}
}

// twoSites is the pair sales on a and b, with the spare c in their site and the spare s in the east.
type twoSites struct {
	*world
	a, b, c, s *host
	admin      witnessv1.AdminServiceClient // on a follower
}

func newTwoSites(t *testing.T) *twoSites {
	t.Helper()
	w := &twoSites{}
	w.world, w.a, w.b = armedPair(t)
	w.c, w.s, w.admin = w.startAgent("c", w.ids...), w.startAgent("s", w.ids...), w.adminClient(w.anyFollower())
	w.s.updateReport(func(r *witnessv1.PairReport) { r.Member.Place = []string{"site=east"} })
	for _, h := range []*host{w.a, w.b, w.c, w.s} {
		h.updateReport(func(r *witnessv1.PairReport) {
			r.StopsIfFrozen, r.HearsPartner = true, true
			r.Member.SystemId = r.GetEngine().GetSystemId()
			r.Engine.MaxReplicas, r.Engine.Run, r.Engine.Position, r.Engine.Replayed = 8, "1", 4500, 4000
			r.PrimaryPosition, r.Lag = 5000, &witnessv1.ReplicaLag{Replayed: seconds(2)}
		})
	}
	time.Sleep(3 * time.Second) // until every node is known to support replicas
	for i, name := range []string{"c", "s"} {
		w.must(w.admin.SetReplica(t.Context(), &witnessv1.SetReplicaRequest{
			Pair: "sales", Replica: &witnessv1.Replica{Member: &witnessv1.Member{Host: name}, Spare: true}, By: "ann",
		}))
		w.waitForPair(name+" is usable", func(p *witnessv1.Pair) bool { return p.GetReplicas()[i].GetUsable() })
	}
	return w
}

func (w *twoSites) must(_ any, err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *twoSites) waitForPair(what string, ok func(*witnessv1.Pair) bool) {
	w.t.Helper()
	w.waitUntil(what, 20*time.Second, func() bool { return ok(w.getPair("n1")) })
}

func (w *twoSites) setPolicy(p *witnessv1.Policy) (any, error) {
	return w.admin.SetPolicy(w.t.Context(), &witnessv1.SetPolicyRequest{Pair: "sales", Policy: p})
}

func (w *twoSites) armSite() {
	w.t.Helper()
	w.must(w.setPolicy(&witnessv1.Policy{SiteFailover: seconds(30)}))
	w.waitForPair("site failover is ready", (*witnessv1.Pair).GetSiteFailoverReady)
}

func (w *twoSites) loseNorth() {
	for _, h := range []*host{w.a, w.b, w.c} {
		h.setSilent(true)
	}
	w.s.updateReport(func(r *witnessv1.PairReport) { r.HearsPartner = false })
	time.Sleep(4 * time.Second)
}

func (w *twoSites) waitForProcedure(id string) {
	w.t.Helper()
	w.waitUntil(id+" is done", 10*time.Second, func() bool {
		m, err := w.admin.GetProcedure(w.t.Context(), &witnessv1.GetProcedureRequest{Procedure: id})
		return err == nil && m.GetState().GetOutcome().GetDone()
	})
}

// TestExchangeAndRemoveReplica also repeats the pair's creation, as configuration management does.
func TestExchangeAndRemoveReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTwoSites(t)
		request := &witnessv1.ReplaceMirrorRequest{Pair: "sales", Member: &witnessv1.Member{Host: "c", Instance: "other"}}
		_, err := w.admin.ReplaceMirror(t.Context(), request)
		wantReason(t, err, "BAD_SPEC")
		request.Member.Instance = ""
		exchange, err := w.admin.ReplaceMirror(t.Context(), request)
		w.must(nil, err)
		w.waitForProcedure(exchange.GetProcedure())
		w.untilArmed()
		time.Sleep(time.Second)
		w.must(w.setPolicy(&witnessv1.Policy{Strict: new(true), SpareAfter: seconds(60)}))
		if p := w.createSales("n1"); p.GetMirror() != "c" || p.GetNextSpare() != "b" || !p.GetPolicy().GetStrict() {
			t.Errorf("after the exchange: %v", p)
		}

		restart, err := w.admin.Restart(t.Context(), &witnessv1.RestartRequest{Pair: "sales", Replica: "b"})
		w.must(nil, err)
		w.b.updateReport(func(r *witnessv1.PairReport) { r.Engine.Run = "2" })
		w.waitForProcedure(restart.GetProcedure())

		w.must(w.admin.RemoveReplica(t.Context(), &witnessv1.RemoveReplicaRequest{Pair: "sales", Host: "b"}))
		if strings.Contains(w.scrapeMetrics(t, w.waitLeader()), "witnessd_pair_spare_ready{") {
			t.Error("a spare is expected, although the only one is in another site")
		}
		for _, call := range []string{"SetReplica", "RemoveReplica"} {
			if !slices.ContainsFunc(w.listEvents("sales"), func(e *witnessv1.Event) bool { return e.GetCall() == call }) {
				t.Errorf("%s is not audited", call)
			}
		}
	})
}

func TestPromoteReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTwoSites(t)
		dryRun := &witnessv1.ExplainPromotionRequest{Pair: "sales", Target: "s"}
		if plan, err := w.admin.ExplainPromotion(t.Context(), dryRun); plan.GetBlocked() == nil {
			t.Errorf("not blocked while the primary accepts writes: %v", err)
		}
		w.loseNorth()
		plan, err := w.admin.ExplainPromotion(t.Context(), dryRun)
		if plan.GetBlocked() != nil || plan.GetLog() != 500 || plan.GetLossLimit() != nil || plan.GetMirror() != "a" {
			t.Fatal(plan, err)
		}
		request := &witnessv1.PromoteReplicaRequest{Pair: "sales", Target: "s", HostsOff: []string{"a"}}
		for _, step := range []struct {
			reason string
			fix    func()
		}{
			{"BAD_SPEC", func() { request.ExpectedEpoch = 7 }},
			{"STALE_EPOCH", func() { request.ExpectedEpoch = 1 }},
			{"LOSS_NOT_ACCEPTED", func() { request.AcceptLoss = true }},
			{"HOST_OFF_NOT_CONFIRMED", func() { request.HostsOff = plan.GetUnreachable() }},
		} {
			_, err := w.admin.PromoteReplica(t.Context(), request)
			wantReason(t, err, step.reason)
			step.fix()
		}
		promotion, err := w.admin.PromoteReplica(t.Context(), request)
		w.must(nil, err)
		w.waitForProcedure(promotion.GetProcedure())
		if p := w.getPair("n1"); p.GetPrimary() != "s" || p.GetCost().GetLog() != 500 {
			t.Errorf("after the promotion: %v", p)
		}
	})
}

func TestSiteFailoverAsPredicted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTwoSites(t)
		moveSpare := func(site string) {
			w.s.updateReport(func(r *witnessv1.PairReport) { r.Member.Place = []string{site} })
			time.Sleep(time.Second)
		}
		moveSpare("site=south") // with two of the three nodes
		_, err := w.setPolicy(&witnessv1.Policy{SiteFailover: seconds(30)})
		wantReason(t, err, "WITNESS_LOST")
		moveSpare("site=east")
		w.armSite()
		m, err := w.admin.ListPredictions(t.Context(), &witnessv1.ListPredictionsRequest{Lost: []string{"site=north"}})
		if err != nil || m.GetPairs()[0].GetHost() != "s" || !slices.Equal(m.GetHosts(), []string{"a", "b", "c"}) {
			t.Errorf("predicted %v, %v", m, err)
		}
		w.loseNorth()
		w.waitForPair("s has taken over", func(p *witnessv1.Pair) bool {
			return p.GetPrimary() == "s" && p.GetLast().GetDone() && p.GetSiteFailoverBlocked().GetReason() == "NOT_SITE_ARMED"
		})
	})
}

// scrapeReplicaMetrics checks the metrics of a strict pair with replicas as it loses its hosts, and returns those of
// the healthy pair.
func scrapeReplicaMetrics(t *testing.T) (healthy string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newTwoSites(t)
		w.must(w.setPolicy(&witnessv1.Policy{Strict: new(true), Sites: new("north,east")}))
		w.armSite()
		expectHealth := func(metrics string, good float64) {
			t.Helper()
			expectSeries(t, metrics, map[string]float64{
				`witnessd_pair_replica_heard{host="c",pair="sales"}`:       good,
				`witnessd_pair_replica_replicating{host="c",pair="sales"}`: good,
				`witnessd_pair_spare_ready{pair="sales"}`:                  good,
				`witnessd_pair_site_failover_ready{pair="sales"}`:          good,
				`witnessd_pair_commits_wait{pair="sales"}`:                 1 - good,
			})
		}
		w.c.updateReport(func(r *witnessv1.PairReport) {
			r.Risks = &witnessv1.Risks{Warnings: []*witnessv1.Warning{{Code: "fence_fallback"}}}
		})
		time.Sleep(time.Second)
		healthy = w.scrapeMetrics(t, w.waitLeader())
		expectHealth(healthy, 1)
		expectSeries(t, healthy, map[string]float64{
			`witnessd_pair_replica_warning_info{code="fence_fallback",host="c",pair="sales",severity="warning"}`: 1,

			`witnessd_pair_replica_lag_seconds{host="c",pair="sales"}`: 2,
			`witnessd_pair_replica_lag_bytes{host="c",pair="sales"}`:   1000,
		})

		w.b.setSilent(true)
		w.a.updateReport(func(r *witnessv1.PairReport) { r.CommitsWait = true })
		w.waitForPair("the spare is due", func(p *witnessv1.Pair) bool { return p.GetSpareIn().AsDuration() > 4*time.Minute })
		w.c.setSilent(true)
		w.s.setSilent(true)
		time.Sleep(4 * time.Second)
		alone := w.scrapeMetrics(t, w.waitLeader())
		expectHealth(alone, 0)
		if strings.Contains(alone, "witnessd_pair_replica_lag") {
			t.Error("unreachable replicas have a lag")
		}
	})
	return healthy
}
