package witnessd_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	screens "github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestDeclaredSites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTwoSites(t)
		_, err := w.setPolicy(&witnessv1.Policy{Sites: new("north,moon")})
		wantReason(t, err, "BAD_SPEC")
		w.must(w.setPolicy(&witnessv1.Policy{Sites: new("north,east")}))
		w.must(w.setPolicy(&witnessv1.Policy{Profile: "default"}))
		if got := w.createSales("n1").GetPolicy().GetSites(); got != "north,east" {
			t.Errorf("the sites are %q", got)
		}
		metrics := w.scrapeMetrics(t, w.waitLeader())
		for _, want := range []string{
			`witnessd_pair_warning_info{code="single_site",pair="sales"} 1`,
			`witnessd_pair_condition_info{pair="sales",protection="ready",service="serving"} 1`,
		} {
			if !strings.Contains(metrics, want) {
				t.Errorf("%s is missing", want)
			}
		}
		w.must(w.setPolicy(&witnessv1.Policy{Sites: new("")}))
		if got := w.getPair("n1").GetCondition().GetWarnings(); len(got) > 0 {
			t.Errorf("after accepting the sites: %v", got)
		}
	})
}

func TestSiteReadinessAgreesWithWhatIf(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTwoSites(t)
		w.armSite()
		unused := "n3" // a and b each report through one node only
		if w.a.via[0] == unused || w.b.via[0] == unused {
			unused = "n2"
		}
		w.stop(unused)
		time.Sleep(15 * time.Second)
		p := w.getPair("n1")
		lost, err := w.adminClient("n1").ListPredictions(t.Context(),
			&witnessv1.ListPredictionsRequest{Lost: []string{"site=north"}})
		w.must(nil, err)
		if !screens.Unserved(lost.GetPairs()[0]) || p.GetSiteFailoverBlocked().GetReason() != "WITNESS_LOST" || !screens.Protected(p) {
			t.Errorf("what-if: %v; site failover: %v; %v", lost, p.GetSiteFailoverBlocked(), p.GetCondition())
		}
	})
}
