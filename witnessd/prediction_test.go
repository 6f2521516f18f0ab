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

// TestPredictions requests predictions for lost hosts, nodes and places through every node, including hosts that
// have never reported.
func TestPredictions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, a, b := armedPair(t)
		ask := func(lost ...string) *witnessv1.ListPredictionsResponse {
			t.Helper()
			m, err := w.adminClient(w.anyFollower()).ListPredictions(t.Context(), &witnessv1.ListPredictionsRequest{Lost: lost})
			if err != nil {
				t.Fatal(err)
			}
			return m
		}
		expect := func(m *witnessv1.ListPredictionsResponse, hosts, nodes string, fate witnessv1.Fate, words string) {
			t.Helper()
			p := m.GetPairs()[0]
			if strings.Join(m.GetHosts(), " ") != hosts || strings.Join(m.GetNodes(), " ") != nodes || p.GetFate() != fate ||
				!strings.Contains(p.GetDetail(), words) || p.GetPair() != "sales" {
				t.Errorf("got %v, want %q, %q, %v, %q", m, hosts, nodes, fate, words)
			}
		}
		expect(ask("node=n1"), "", "n1", witnessv1.Fate_FATE_SERVES, "")
		expect(ask("host=b"), "b", "", witnessv1.Fate_FATE_SERVES, "a runs without a mirror")
		m := ask("host=a")
		expect(m, "a", "", witnessv1.Fate_FATE_MOVES, "")
		if p := m.GetPairs()[0]; p.GetHost() != "b" || p.GetOutage().AsDuration() != 3500*time.Millisecond {
			t.Errorf("got %v", p)
		}
		expect(ask("site=north/rack=4"), "a b", "", witnessv1.Fate_FATE_DOWN, "both hosts")
		m = ask("site=south", "host=a")
		expect(m, "a", "n2 n3", witnessv1.Fate_FATE_DOWN, "too few nodes")
		if m.GetVotersLeft() != 1 || m.GetVotersNeeded() != 2 {
			t.Errorf("%d of %d voters", m.GetVotersLeft(), m.GetVotersNeeded())
		}
		for lost, words := range map[string]string{
			"": "no paired host or node", "site=south/rack=4": "node matches site=south/rack=4",
			"site=west": "node matches site=west; known values: site=north, site=south", "rack": "known values: rack=4",
			"power=1": "specify which: site=north/power=1, site=south/power=1",
		} {
			_, err := w.adminClient(w.waitLeader()).ListPredictions(t.Context(), &witnessv1.ListPredictionsRequest{Lost: []string{lost}})
			wantReason(t, err, "BAD_REQUEST")
			if err != nil && !strings.Contains(err.Error(), words) {
				t.Errorf("%q: %v, want %q", lost, err, words)
			}
		}
		if got := w.getPair(w.waitLeader()).GetSharedPlaces(); !slices.Equal(got, []string{"rack=4"}) {
			t.Errorf("both hosts share %v", got)
		}
		status, err := w.witnessClient(w.anyFollower()).GetStatus(t.Context(), &witnessv1.GetStatusRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if s := status.GetSharedPlaces(); len(s) != 1 || s[0].GetPlace() != "site=south" ||
			!slices.Equal(s[0].GetNodes(), []string{"n2", "n3"}) {
			t.Errorf("nodes share %v", s)
		}

		a.leave()
		b.leave()
		w.stop(w.waitLeader())
		expect(ask("site=north/rack=4"), "a b", "", witnessv1.Fate_FATE_DOWN, "both hosts")
	})
}

// TestPredictionsByLabel: a user limited by labels sees no other pairs or their hosts.
func TestPredictionsByLabel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		c := witnessv1.NewAdminServiceClient(w.dialAs("n1", identity.Identity{
			Kind: identity.User, Role: identity.Viewer, Name: "v", Labels: []string{"team=payroll"}}, w.pki))
		ask := func(lost string) (*witnessv1.ListPredictionsResponse, error) {
			return c.ListPredictions(t.Context(), &witnessv1.ListPredictionsRequest{Lost: []string{lost}})
		}
		if m, err := ask("node=n1"); err != nil || len(m.GetPairs()) != 0 {
			t.Errorf("a node: %v, %v", m, err)
		}
		p := w.getPair("n1")
		if _, err := ask("host=" + p.GetPrimary()); err == nil || strings.Contains(err.Error(), "host="+p.GetMirror()) {
			t.Errorf("a host of another pair: %v", err)
		}
		if _, err := w.adminClient("n1").SetLabels(t.Context(), &witnessv1.SetLabelsRequest{
			Pair: "sales", Labels: []string{"team=payroll"}}); err != nil {
			t.Fatal(err)
		}
		if m, err := ask("host=" + p.GetPrimary()); err != nil || len(m.GetPairs()) != 1 {
			t.Errorf("the user's own: %v, %v", m, err)
		}
	})
}
