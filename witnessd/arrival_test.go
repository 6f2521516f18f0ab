package witnessd_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestArrivals: through any node, creating a pair reports the state of each host and suggests names for a
// misspelled one.
func TestArrivals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		w.startAgent("db2", w.ids...) // connected, but in no pair
		w.enrollHost("db3")
		if _, err := w.enrollClient("n1").CreateToken(t.Context(), &witnessv1.CreateTokenRequest{Host: "db4"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		a, err := w.adminClient(w.anyFollower()).ListCampaigns(t.Context(), &witnessv1.ListCampaignsRequest{})
		if err != nil || !slices.Equal(a.GetFree(), []string{"db2"}) {
			t.Errorf("in no pair is %v, %v", a, err)
		}
		for _, tt := range []struct {
			host, reason       string
			certified, expires bool
			similar            []string
		}{
			{host: "db2"},
			{host: "db3", reason: "AGENT_SILENT", certified: true},
			{host: "db4", reason: "NOT_ENROLLED", expires: true},
			{host: "bd2", reason: "HOST_UNKNOWN", similar: []string{"db2"}},
			{host: "DB3.example.net", reason: "HOST_UNKNOWN", similar: []string{"db3"}},
			{host: "quite-another", reason: "HOST_UNKNOWN"},
		} {
			created, err := w.adminClient(w.anyFollower()).CreatePair(t.Context(), &witnessv1.CreatePairRequest{
				Name: "p-" + tt.host, Primary: tt.host, Members: []*witnessv1.Member{
					{Host: tt.host, Instance: "db"}, {Host: "z-" + tt.host, Instance: "db"}}})
			if err != nil {
				t.Fatal(err)
			}
			h := created.GetPair().GetHosts()[0].GetArrival()
			if h.GetReason() != tt.reason || h.GetDetail() == "" || (h.GetDo() == "") != (tt.reason == "") ||
				(h.GetCertified() != nil) != tt.certified || (h.GetTokenExpires() != nil) != tt.expires ||
				!slices.Equal(h.GetSimilar(), tt.similar) {
				t.Errorf("%s: got %v, want %+v", tt.host, h, tt)
			}
		}
		labels := []string{"team=payroll"}
		if _, err := w.adminClient("n1").SetLabels(t.Context(), &witnessv1.SetLabelsRequest{Pair: "p-bd2", Labels: labels}); err != nil {
			t.Fatal(err)
		}
		c := witnessv1.NewAdminServiceClient(w.dialAs("n1", identity.Identity{
			Kind: identity.User, Role: identity.Viewer, Name: "v", Labels: labels}, w.pki))
		why, err := c.ExplainPair(t.Context(), &witnessv1.ExplainPairRequest{Pair: "p-bd2"})
		if err != nil {
			t.Fatal(err)
		}
		if h := why.GetPair().GetHosts()[0].GetArrival(); h.GetReason() != "HOST_UNKNOWN" || h.GetSimilar() != nil {
			t.Errorf("a user without access to other pairs gets %v", h)
		}
	})
}

// TestArrivalKeepsOtherPairs: a shared host does not reveal the name of a pair that the user may not see.
func TestArrivalKeepsOtherPairs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		a := w.startAgent("a", w.waitLeader())
		time.Sleep(time.Second)
		a.leave()
		labels := []string{"team=payroll"}
		if _, err := w.adminClient("n1").CreatePair(t.Context(), &witnessv1.CreatePairRequest{Name: "pay", Primary: "a",
			Members: []*witnessv1.Member{{Host: "a", Instance: "pay"}, {Host: "z", Instance: "pay"}}}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.adminClient("n1").SetLabels(t.Context(), &witnessv1.SetLabelsRequest{Pair: "pay", Labels: labels}); err != nil {
			t.Fatal(err)
		}
		for _, tt := range []struct {
			labels []string
			want   string
		}{{nil, "host of pair sales"}, {labels, "host of another pair"}} {
			c := witnessv1.NewAdminServiceClient(w.dialAs("n1", identity.Identity{
				Kind: identity.User, Role: identity.Viewer, Name: "v", Labels: tt.labels}, w.pki))
			r, err := c.GetPair(t.Context(), &witnessv1.GetPairRequest{Pair: "pay"})
			if err != nil {
				t.Fatal(err)
			}
			if h := r.GetPair().GetHosts()[0].GetArrival(); !strings.Contains(h.GetDetail(), tt.want) {
				t.Errorf("with labels %v: %v, want %q", tt.labels, h, tt.want)
			}
		}
	})
}

// TestArrived: a host that has announced itself needs no arrival diagnosis.
func TestArrived(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _, _ := armedPair(t)
		for _, h := range w.getPair(w.waitLeader()).GetHosts() {
			if h.GetArrival() != nil {
				t.Errorf("got %v", h.GetArrival())
			}
		}
	})
}
