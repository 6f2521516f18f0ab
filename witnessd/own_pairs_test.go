package witnessd_test

import (
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestListOwnPairs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		expect := func(host string, want ...*witnessv1.OwnPair) {
			t.Helper()
			conn := w.dialAs(w.anyFollower(), identity.Identity{Kind: identity.Host, Name: host}, w.pki)
			got, err := witnessv1.NewEnrollServiceClient(conn).ListOwnPairs(t.Context(), &witnessv1.ListOwnPairsRequest{})
			if err != nil || !proto.Equal(got, &witnessv1.ListOwnPairsResponse{Pairs: want}) {
				t.Errorf("%s: got %v, %v; want %v", host, got, err, want)
			}
		}
		expect("b") // The pair is still forming.
		w.startAgent("a", "n1")
		w.startAgent("b", "n1")
		w.untilArmed()
		expect("b", &witnessv1.OwnPair{Name: "sales", Instance: "db", Primary: "a", Mirror: "b"})
		expect("c")
	})
}
