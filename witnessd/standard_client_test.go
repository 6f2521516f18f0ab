package witnessd_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestRefusalsHavePlainTrailers: calls and streams get each trailer once, also if a follower has forwarded them.
func TestRefusalsHavePlainTrailers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		for _, node := range []string{w.waitLeader(), w.anyFollower()} {
			var unary metadata.MD
			_, err := w.adminClient(node).GetPair(t.Context(), &witnessv1.GetPairRequest{Pair: "slaes"}, grpc.Trailer(&unary))
			wantReason(t, err, "UNKNOWN_PAIR")
			stream, err := w.adminClient(node).WatchPairs(t.Context(), &witnessv1.WatchPairsRequest{Pair: "slaes"})
			if err != nil {
				t.Fatal(err)
			}
			_, err = stream.Recv()
			wantReason(t, err, "UNKNOWN_PAIR")
			for _, trailers := range []metadata.MD{unary, stream.Trailer()} {
				got := slices.Concat(trailers.Get("witness-reason"), trailers.Get("witness-do"))
				if want := []string{"UNKNOWN_PAIR", "see witnessctl pair list"}; !slices.Equal(got, want) {
					t.Errorf("through %s: got %q, want %q", node, got, want)
				}
			}
		}
	})
}

// TestLargePairsFitDefaultClient: pages and watches are limited by bytes, because a few pairs can exceed 4 MiB.
func TestLargePairsFitDefaultClient(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		leader := w.waitLeader()
		large := &witnessv1.DatabaseState{Name: strings.Repeat("x", 1000), Detail: strings.Repeat("y", 1000)}
		const pairs = 6
		for i := range pairs {
			name := strconv.Itoa(i)
			w.createPair(leader, "p"+name, "a"+name, "b"+name)
			for _, host := range []string{"a" + name, "b" + name} {
				w.startAgent(host, leader).updateReport(func(r *witnessv1.PairReport) {
					r.Engine = &witnessv1.EngineState{Databases: slices.Repeat([]*witnessv1.DatabaseState{large}, 200)}
				})
			}
		}
		time.Sleep(time.Second)
		admin := w.adminClient(w.anyFollower())

		first, err := admin.ListPairs(t.Context(), &witnessv1.ListPairsRequest{PageSize: 100})
		if err != nil {
			t.Fatal(err)
		}
		second, err := w.adminClient(leader).ListPairs(t.Context(),
			&witnessv1.ListPairsRequest{PageSize: 100, PageToken: first.GetNextPageToken()})
		if got := len(first.GetPairs()) + len(second.GetPairs()); err != nil || got != pairs || second.NextPageToken != nil {
			t.Errorf("two pages have %d pairs, want all %d: %v", got, pairs, err)
		}

		stream, err := admin.WatchPairs(t.Context(), &witnessv1.WatchPairsRequest{})
		for got := 0; err == nil && got < pairs; {
			var m *witnessv1.WatchPairsResponse
			m, err = stream.Recv()
			if got += len(m.GetPairs()); m.GetComplete() != (got == pairs) {
				t.Errorf("complete is %v after %d pairs", m.GetComplete(), got)
			}
		}
		if err != nil {
			t.Error(err)
		}
	})
}

func TestClustersByPages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1")
		admin := w.adminClient(w.waitLeader())
		for _, name := range []string{"c", "a", "b"} {
			w.addCluster(name, "host-"+name)
		}
		for _, stale := range []bool{false, true} {
			got, q := "", &witnessv1.ListClustersRequest{Stale: stale, PageSize: 2}
			for range 2 {
				page, err := admin.ListClusters(t.Context(), q)
				if err != nil {
					t.Fatal(err)
				}
				for _, c := range page.GetClusters() {
					got += c.GetName()
				}
				got, q.PageToken = got+";", page.GetNextPageToken()
			}
			if got != "ab;c;" || q.GetPageToken() != "" {
				t.Errorf("stale %v: got the pages %q and the last token %q, want ab;c; and none", stale, got, q.GetPageToken())
			}
		}
	})
}
