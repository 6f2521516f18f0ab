package link_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/agent/link/partner"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// TestWhoDoesNotTakeWhom: a certificate failure is reported with its remedy, not as a broken pipe.
func TestWhoDoesNotTakeWhom(t *testing.T) {
	host := func(name string) identity.Identity { return identity.Identity{Kind: identity.Host, Name: name} }
	for _, tt := range []struct {
		name           string
		caller, called func(t *testing.T, house identitytest.CA) *identity.Keeper // nil: valid defaults
		reason, want   string
	}{
		{
			name: "the client's certificate has expired",
			caller: func(t *testing.T, house identitytest.CA) *identity.Keeper {
				k := identitytest.Open(t, house.Files(host("db1"), time.Minute), identity.Host)
				time.Sleep(2 * time.Minute)
				return k
			},
			reason: link.ReasonTLS, want: "rejected this host's certificate (tls: bad certificate): check whether it has " +
				"expired",
		},
		{
			name: "the client's CA is not trusted",
			caller: func(t *testing.T, house identitytest.CA) *identity.Keeper {
				f := identitytest.New(t, "house").Files(host("db1"), time.Hour)
				identitytest.Trust(f, house)
				return identitytest.Open(t, f, identity.Host)
			},
			reason: link.ReasonTLS, want: "the peer rejected this host's certificate",
		},
		{
			name: "the server's CA is not trusted",
			called: func(t *testing.T, _ identitytest.CA) *identity.Keeper {
				return identitytest.New(t, "house").Keeper(identity.Host, "db2")
			},
			reason: link.ReasonTLS, want: "certificate signed by unknown authority",
		},
		{
			name: "wrong host",
			called: func(_ *testing.T, house identitytest.CA) *identity.Keeper {
				return house.Keeper(identity.Host, "db3")
			},
			reason: link.ReasonTLS, want: "the peer is host db3, not host db2",
		},
		{
			name:   "started with --insecure",
			called: func(*testing.T, identitytest.CA) *identity.Keeper { return nil },
			reason: link.ReasonTLS, want: "first record does not look like a TLS handshake",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, house := newNetwork(), identitytest.New(t, "house")
				who := map[string]*identity.Keeper{}
				for name, make := range map[string]func(*testing.T, identitytest.CA) *identity.Keeper{
					"db1": tt.caller, "db2": tt.called,
				} {
					if who[name] = nil; make == nil {
						who[name] = house.Keeper(identity.Host, name)
					} else {
						who[name] = make(t, house)
					}
				}
				a, b := newHostAs(t, n, "db1", who["db1"]), newHostAs(t, n, "db2", who["db2"])
				defer a.end()
				defer b.end()
				b.SetPeers(map[string]string{"db1": ""})
				a.SetPeers(map[string]string{"db2": b.address})
				for sequence := uint64(1); sequence < 10; sequence++ {
					a.sendRequest("db2", sequence)
					time.Sleep(500 * time.Millisecond)
				}
				states := a.states.all()
				if len(states) != 1 || states[0].Reason != tt.reason || !strings.Contains(states[0].Detail, tt.want) {
					t.Errorf("reported %+v, want %s once with %q", states, tt.reason, tt.want)
				}
			})
		})
	}
}

// TestRefusedOverTCP: on real sockets, the rejection races with writes to the closed connection.
func TestRefusedOverTCP(t *testing.T) {
	house := identitytest.New(t, "house")
	f := identitytest.New(t, "house").Files(identity.Identity{Kind: identity.Host, Name: "db1"}, time.Hour)
	identitytest.Trust(f, house)
	who := identitytest.Open(t, f, identity.Host)
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	// Expect a node, as a renewal does.
	b := partner.NewPartners(partner.Options{Host: "db2", Identity: house.Keeper(identity.Node, "n1")})
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { _ = b.Serve(ctx, listener) })
	for range 30 {
		_, err := link.Renew(ctx, []string{listener.Addr().String()}, nil, who, nil)
		if !errors.Is(err, link.Refused(link.ReasonTLS)) || !strings.Contains(err.Error(), "the peer rejected") {
			t.Fatal(err)
		}
	}
}

// TestNetworkFailsInAHandshake: a network failure is not reported as a certificate error.
func TestNetworkFailsInAHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, house := newNetwork(), identitytest.New(t, "house")
		a := newHostAs(t, n, "db1", house.Keeper(identity.Host, "db1"))
		defer a.end()
		l := n.listen("db2.example:7412")
		go func() {
			for i := 0; ; i++ {
				c, err := l.Accept()
				if err != nil {
					return
				}
				if i%2 == 0 { // the others get no response
					_ = c.Close()
				}
			}
		}()
		a.SetPeers(map[string]string{"db2": "db2.example:7412"})
		time.Sleep(time.Minute)
		for _, s := range a.states.all() {
			if s.Reason != link.ReasonNotReached {
				t.Errorf("reported %+v", s)
			}
		}
		_ = l.Close()
	})
}
