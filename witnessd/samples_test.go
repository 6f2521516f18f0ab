package witnessd_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (w *world) listSamples(node string) []*witnessv1.SampleRound {
	m, _ := w.adminClient(node).ListSamples(w.t.Context(), &witnessv1.ListSamplesRequest{Pair: "sales"})
	return m.GetRounds() // empty while the node starts
}

// TestSamplesOutliveNodes restarts every node in turn, the leader included, and then stops all but one.
func TestSamplesOutliveNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _, _ := armedPair(t)
		var first *witnessv1.SampleRound
		w.waitUntil("the pair is sampled", time.Minute, func() bool {
			for _, round := range w.listSamples(w.waitLeader()) {
				first = round
			}
			return len(first.GetPairs()) == 1
		})
		waitForRounds := func(node string) {
			w.waitUntil(node+" has the first round and a later one", time.Minute, func() bool {
				rounds := w.listSamples(node)
				i := slices.IndexFunc(rounds, func(r *witnessv1.SampleRound) bool { return proto.Equal(r, first) })
				return i >= 0 && i < len(rounds)-1
			})
		}
		for _, node := range w.ids {
			waitForRounds(node)
		}
		for _, node := range w.ids {
			w.stop(node)
			w.waitLeader()
			w.run(node, w.nodeConfig(node))
			waitForRounds(node)
		}
		w.stop(w.ids[0])
		w.stop(w.ids[1])
		waitForRounds(w.ids[2])
	})
}

func TestSamplesOfOtherTeamsAreHidden(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		node := w.anyFollower()
		_, err := w.adminClient(node).SetLabels(t.Context(), &witnessv1.SetLabelsRequest{Pair: "sales", Labels: []string{"team=a"}})
		if err != nil {
			t.Fatal(err)
		}
		clientOf := func(label string) witnessv1.AdminServiceClient {
			who := identity.Identity{Kind: identity.User, Role: identity.Viewer, Name: "ann", Labels: []string{label}}
			return witnessv1.NewAdminServiceClient(w.dialAs(node, who, w.pki))
		}
		seesSamples := func(c witnessv1.AdminServiceClient) bool {
			m, err := c.ListSamples(t.Context(), &witnessv1.ListSamplesRequest{})
			if err != nil {
				t.Fatal(err)
			}
			return slices.ContainsFunc(m.GetRounds(), func(r *witnessv1.SampleRound) bool { return len(r.GetPairs()) > 0 })
		}
		owner, other := clientOf("team=a"), clientOf("team=b")
		w.waitUntil("the owner sees samples", time.Minute, func() bool { return seesSamples(owner) })
		if seesSamples(other) {
			t.Error("another team sees samples")
		}
		_, err = other.ListSamples(t.Context(), &witnessv1.ListSamplesRequest{Pair: "sales"})
		wantReason(t, err, "UNKNOWN_PAIR")
	})
}
