package link_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

func readCatalog(_ context.Context, partner, pair string, request []byte) ([]byte, error) {
	if len(request) == 0 {
		return nil, errors.ErrUnsupported
	}
	return []byte(partner + " of " + pair + ": " + string(request)), nil
}

// TestReadCatalog: only a partner is answered, and no failure passes for an agent of an earlier release.
func TestReadCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, house := newNetwork(), identitytest.New(t, "house")
		a := newHostAs(t, n, "db1", house.Keeper(identity.Host, "db1"))
		defer a.end()
		b := newHostAs(t, n, "db2", house.Keeper(identity.Host, "db2"))
		defer b.end()
		if _, err := a.ReadCatalog(t.Context(), "db2", "p-1", nil); err == nil || errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("without a link: %v", err)
		}
		a.SetPeers(map[string]string{"db2": b.address})
		b.SetPeers(map[string]string{"db1": a.address})
		synctest.Wait()
		if got, err := a.ReadCatalog(t.Context(), "db2", "p-1", []byte("all")); err != nil || string(got) != "db1 of p-1: all" {
			t.Errorf("the partner got %q, %v", got, err)
		}
		_, err := a.ReadCatalog(t.Context(), "db2", "p-1", nil)
		if err == nil || errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), "unsupported") {
			t.Errorf("the engine's error arrived as %v", err)
		}
		eve := callAs(t, n, b.address, house.Keeper(identity.Host, "eve"))
		m, err := eve.ReadCatalog(t.Context(), &witnessv1.ReadCatalogRequest{Pair: "p-1", Request: []byte("all")})
		if status.Code(err) != codes.Unavailable || len(m.GetResponse()) > 0 {
			t.Errorf("a host without a pair got %v, %v", m, err)
		}
	})
}

// linkOnlyPartner is an agent of an earlier release: it keeps a link open, and knows no ReadCatalog.
type linkOnlyPartner struct {
	witnessv1.UnimplementedPartnerServiceServer
}

func (linkOnlyPartner) Link(stream grpc.BidiStreamingServer[witnessv1.LinkRequest, witnessv1.LinkResponse]) error {
	for {
		m, err := stream.Recv()
		if err == nil {
			err = stream.Send(&witnessv1.LinkResponse{Host: "db2", Start: "start of db2", Sequence: m.GetSequence()})
		}
		if err != nil {
			return err
		}
	}
}

func TestReadCatalogOfFormerRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, house := newNetwork(), identitytest.New(t, "house")
		listener, credentials := identitytest.WrapListener(n.listen("db2.example:1"), house.Keeper(identity.Host, "db2"), nil)
		server := grpc.NewServer(credentials)
		witnessv1.RegisterPartnerServiceServer(server, linkOnlyPartner{})
		ended := make(chan struct{})
		go func() { defer close(ended); _ = server.Serve(listener) }()
		defer func() { server.Stop(); <-ended }()
		a := newHostAs(t, n, "db1", house.Keeper(identity.Host, "db1"))
		defer a.end()
		a.SetPeers(map[string]string{"db2": "db2.example:1"})
		if _, err := a.ReadCatalog(t.Context(), "db2", "p-1", nil); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("got %v", err)
		}
	})
}
