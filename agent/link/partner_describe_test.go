package link_test

import (
	"bytes"
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/agent/link/partner"
	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

func (h *host) description(_, pair string) []byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	if pair != "p-1" {
		return nil
	}
	return h.described
}

func (h *host) describe(text []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.described = text
}

// TestDescribe: a description is transferred once and after each change; an oversized one is refused.
func TestDescribe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := newLinkedHosts(t)
		defer b.end()
		defer a.end()
		var known partner.Description
		for _, tt := range []struct {
			says string
			fail string
		}{
			{"", ""}, {"one", ""}, {"one", ""}, {"two", ""}, {strings.Repeat("x", partner.MaxDescription), ""}, {"", ""},
			{strings.Repeat("x", partner.MaxDescription+1), "bytes, more than"},
		} {
			b.describe([]byte(tt.says))
			got, err := a.Describe(t.Context(), "db2", "p-1", known)
			if tt.fail != "" {
				if err == nil || !strings.Contains(err.Error(), tt.fail) {
					t.Errorf("oversized description: %v", err)
				}
				continue
			}
			if err != nil || string(got.Text) != tt.says {
				t.Fatalf("%d bytes, %v; want %d", len(got.Text), err, len(tt.says))
			}
			known = got
		}
		if got, err := a.Describe(t.Context(), "db2", "p-2", partner.Description{}); err != nil || got.Text != nil {
			t.Errorf("another pair: %q, %v", got.Text, err)
		}
		if _, err := a.Describe(t.Context(), "db3", "p-1", partner.Description{}); err == nil {
			t.Error("a host without a link has answered")
		}
	})
}

// TestDescribeKnown: a description that is known is not sent again.
func TestDescribeKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, house := newNetwork(), identitytest.New(t, "house")
		b := newHostAs(t, n, "db2", house.Keeper(identity.Host, "db2"))
		defer b.end()
		b.SetPeers(map[string]string{"db1": ""})
		b.describe([]byte("text"))
		c := callAs(t, n, b.address, house.Keeper(identity.Host, "db1"))
		first, err := c.Describe(t.Context(), &witnessv1.DescribeRequest{Pair: "p-1"})
		if err != nil || !bytes.Equal(first.GetDescription(), []byte("text")) {
			t.Fatalf("%v, %v", first, err)
		}
		again, err := c.Describe(t.Context(), &witnessv1.DescribeRequest{Pair: "p-1", Known: first.GetStamp()})
		if err != nil || len(again.GetDescription()) > 0 || !bytes.Equal(again.GetStamp(), first.GetStamp()) {
			t.Errorf("%v, %v", again, err)
		}
		// Other hosts are refused, and so is a partner above the rate limit.
		eve := callAs(t, n, b.address, house.Keeper(identity.Host, "eve"))
		if _, err := eve.Describe(t.Context(),
			&witnessv1.DescribeRequest{Pair: "p-1"}); status.Code(err) != codes.Unavailable {
			t.Errorf("a non-partner: %v", err)
		}
		refused := 0
		for range 1000 {
			if _, err := c.Describe(t.Context(), &witnessv1.DescribeRequest{Pair: "p-1"}); err != nil {
				refused++
			}
		}
		if refused < 500 {
			t.Errorf("%d of 1000 refused", refused)
		}
	})
}

// formerPartner is an agent of an earlier release.
type formerPartner struct {
	witnessv1.UnimplementedPartnerServiceServer
}

// TestDescribeFormerRelease: an agent without the call yields an empty description and no error.
func TestDescribeFormerRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, house := newNetwork(), identitytest.New(t, "house")
		listener, credentials := identitytest.WrapListener(n.listen("db2.example:1"), house.Keeper(identity.Host, "db2"), nil)
		server := grpc.NewServer(credentials)
		witnessv1.RegisterPartnerServiceServer(server, formerPartner{})
		ended := make(chan struct{})
		go func() { defer close(ended); _ = server.Serve(listener) }()
		defer func() { server.Stop(); <-ended }()
		dial := func(ctx context.Context, address string) (net.Conn, error) { return n.dial(ctx, address) }
		got, err := partner.Describe(t.Context(), "db2.example:1", dial, house.Keeper(identity.Host, "db1"),
			identity.Named(identity.Host, "db2"), "p-1")
		if err != nil || got.Text != nil {
			t.Errorf("%q, %v", got.Text, err)
		}
	})
}
