package link_test

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// TestPassword: only an authenticated partner gets the password.
func TestPassword(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, house := newNetwork(), identitytest.New(t, "house")
		a := newHostAs(t, n, "db1", house.Keeper(identity.Host, "db1"))
		defer a.end()
		b := newHostAs(t, n, "db2", house.Keeper(identity.Host, "db2"))
		defer b.end()
		if _, err := a.Password(t.Context(), "db2", "p-1"); err == nil {
			t.Error("a password came without a link")
		}
		a.SetPeers(map[string]string{"db2": b.address})
		b.SetPeers(map[string]string{"db1": a.address})
		synctest.Wait()
		if got, err := a.Password(t.Context(), "db2", "p-1"); err != nil || got != "db1 of p-1" {
			t.Errorf("the partner got %q, %v", got, err)
		}
		eve := callAs(t, n, b.address, house.Keeper(identity.Host, "eve"))
		m, err := eve.Password(t.Context(), &witnessv1.PasswordRequest{Pair: "p-1"})
		if status.Code(err) != codes.Unavailable || len(m.GetPassword()) > 0 {
			t.Errorf("a host without a pair got %v, %v", m, err)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		_, a, b := newLinkedHosts(t)
		defer b.end()
		defer a.end()
		if got, err := a.Password(t.Context(), "db2", "p-1"); err == nil || got != "" {
			t.Errorf("an unauthenticated caller got %q", got)
		}
	})
}

func TestPasswordWaitsForANewLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, house := newNetwork(), identitytest.New(t, "house")
		a := newHostAs(t, n, "db1", house.Keeper(identity.Host, "db1"))
		defer a.end()
		b := newHostAs(t, n, "db2", house.Keeper(identity.Host, "db2"))
		defer b.end()
		b.SetPeers(map[string]string{"db1": ""})
		time.AfterFunc(100*time.Millisecond, func() { a.SetPeers(map[string]string{"db2": b.address}) })
		if got, err := a.Password(t.Context(), "db2", "p-1"); err != nil || got != "db1 of p-1" {
			t.Errorf("got %q, %v", got, err)
		}
	})
}
