package rpc

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestDefaultClientListsPairsByPages uses more pairs than fit into gRPC's default limit on a response.
func TestDefaultClientListsPairsByPages(t *testing.T) {
	b := newBench(t)
	create := func(name string) {
		primary, mirror := pair.HostID("a"+name), pair.HostID("b"+name)
		_, err := b.term.Create(t.Context(), pair.Create{
			Name: name, Primary: primary, Mode: pair.ModeAutomatic, Policy: pair.DefaultPolicy(),
			Members: [2]pair.Member{{Host: primary, Instance: name}, {Host: mirror, Instance: name}},
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for i := range 5000 {
		create(fmt.Sprintf("p%059d", i))
	}
	admin := witnessv1.NewAdminServiceClient(b.conn)
	if _, err := admin.ListPairs(t.Context(), &witnessv1.ListPairsRequest{}); status.Code(err) != codes.ResourceExhausted {
		t.Fatalf("without pages: got %v, want a response above the client's limit", err)
	}
	for i, q := range []*witnessv1.ListPairsRequest{{PageSize: 1000}, {PageSize: 1 << 30}, {PageSize: 1000, Stale: true}} {
		whole, err := admin.ListPairs(t.Context(), &witnessv1.ListPairsRequest{Stale: true}, grpc.MaxCallRecvMsgSize(64<<20))
		if err != nil || whole.NextPageToken != nil {
			t.Fatalf("without a page size: token %q, %v", whole.GetNextPageToken(), err)
		}
		var paged []*witnessv1.Pair
		for {
			page, err := admin.ListPairs(t.Context(), q)
			if n := len(page.GetPairs()); err != nil || n == 0 || n > int(q.GetPageSize()) {
				t.Fatalf("%v: %d pairs, %v", q, n, err)
			}
			paged = append(paged, page.GetPairs()...)
			if q.PageToken = page.GetNextPageToken(); q.GetPageToken() == "" {
				break
			}
			create(fmt.Sprintf("a%d-%d", i, len(paged))) // it sorts first, and would shift an offset
		}
		if !slices.EqualFunc(paged, whole.GetPairs(), func(x, y *witnessv1.Pair) bool { return x.GetId() == y.GetId() }) {
			t.Errorf("%v: the %d pairs of all pages are not the %d of the whole list", q, len(paged), len(whole.GetPairs()))
		}
	}
	_, err := admin.ListPairs(t.Context(), &witnessv1.ListPairsRequest{PageToken: "2"})
	if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "page_token") {
		t.Errorf("a made-up token: got %v, want a refusal", err)
	}
}
