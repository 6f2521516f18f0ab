package link_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

func serverCertificate(_ context.Context, partner, pair string) ([]byte, error) {
	if pair != "p-1" {
		return nil, errors.ErrUnsupported
	}
	return []byte("for " + partner), nil
}

// TestServerCertificate: only a partner is answered, and no failure passes for an agent of an earlier release.
func TestServerCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, house := newNetwork(), identitytest.New(t, "house")
		a := newHostAs(t, n, "db1", house.Keeper(identity.Host, "db1"))
		defer a.end()
		b := newHostAs(t, n, "db2", house.Keeper(identity.Host, "db2"))
		defer b.end()
		if _, err := a.ServerCertificate(t.Context(), "db2", "p-1"); err == nil || errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("without a link: %v", err)
		}
		a.SetPeers(map[string]string{"db2": b.address})
		b.SetPeers(map[string]string{"db1": a.address})
		synctest.Wait()
		if got, err := a.ServerCertificate(t.Context(), "db2", "p-1"); err != nil || string(got) != "for db1" {
			t.Errorf("the partner got %q, %v", got, err)
		}
		if _, err := a.ServerCertificate(t.Context(), "db2", "p-2"); err == nil || errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("the engine's error arrived as %v", err)
		}
		eve := callAs(t, n, b.address, house.Keeper(identity.Host, "eve"))
		m, err := eve.ServerCertificate(t.Context(), &witnessv1.ServerCertificateRequest{Pair: "p-1"})
		if status.Code(err) != codes.Unavailable {
			t.Errorf("a host without a pair got %v, %v", m, err)
		}
	})
}

func TestServerCertificateOfFormerRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, house := newNetwork(), identitytest.New(t, "house")
		listener, credentials := identitytest.WrapListener(n.listen("db2.example:1"), house.Keeper(identity.Host, "db2"), nil)
		server := grpc.NewServer(credentials)
		witnessv1.RegisterPartnerServiceServer(server, linkOnlyPartner{})
		var serving sync.WaitGroup
		serving.Go(func() { _ = server.Serve(listener) })
		defer serving.Wait()
		defer server.Stop()
		a := newHostAs(t, n, "db1", house.Keeper(identity.Host, "db1"))
		defer a.end()
		a.SetPeers(map[string]string{"db2": "db2.example:1"})
		if _, err := a.ServerCertificate(t.Context(), "db2", "p-1"); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("got %v", err)
		}
	})
}
