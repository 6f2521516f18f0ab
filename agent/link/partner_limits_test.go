package link_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/agent/link/partner"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/connlimit"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// callAs opens a gRPC connection to a host with the given identity.
func callAs(t *testing.T, n *network, address string, who *identity.Keeper) witnessv1.PartnerServiceClient {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithContextDialer(n.dial),
		grpc.WithTransportCredentials(who.Dialer(identity.Only(identity.Host))))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return witnessv1.NewPartnerServiceClient(conn)
}

// requestOnce sends one request on a new link. It returns nil if the request was answered.
func requestOnce(t *testing.T, c witnessv1.PartnerServiceClient, host string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	stream, err := c.Link(ctx)
	if err != nil {
		return err
	}
	_ = stream.Send(&witnessv1.LinkRequest{Host: host, Start: "s", Sequence: 1}) // Recv returns the cause
	_, err = stream.Recv()
	return err
}

// TestWhoMayLink: a primary's lease may depend on this port, so only its partner is served.
func TestWhoMayLink(t *testing.T) {
	host := func(name string) identity.Identity { return identity.Identity{Kind: identity.Host, Name: name} }
	for _, tt := range []struct {
		name     string
		who      identity.Identity
		stranger bool // its certificate is from another CA
		says     string
		code     codes.Code
		want     string
		turned   string
	}{
		{name: "the partner", who: host("db1"), says: "db1", code: codes.OK},
		{
			name: "the partner, for another host", who: host("db1"), says: "db3", code: codes.PermissionDenied,
			want: "host db1 claims to be host \"db3\"",
		},
		{
			name: "a host that shares no pair", who: host("eve"), says: "db1", code: codes.Unavailable,
			want: "host db2 knows of no pair that it shares with host eve", turned: partner.TurnedStranger,
		},
		{
			name: "a node", who: identity.Identity{Kind: identity.Node, Name: "db1"}, says: "db1", code: codes.Unavailable,
			turned: connlimit.FailedHandshake,
		},
		{
			name: "a user", who: identity.Identity{Kind: identity.User, Role: identity.Admin, Name: "db1"}, says: "db1",
			code: codes.Unavailable, turned: connlimit.FailedHandshake,
		},
		{
			name: "a foreign CA", who: host("db1"), stranger: true, says: "db1", code: codes.Unavailable,
			turned: connlimit.FailedHandshake,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, house := newNetwork(), identitytest.New(t, "house")
				b := newHostAs(t, n, "db2", house.Keeper(identity.Host, "db2"))
				defer b.end()
				b.SetPeers(map[string]string{"db1": ""})
				files := house.Files(tt.who, time.Hour)
				if tt.stranger {
					identitytest.New(t, "house").Replace(files, tt.who, time.Hour)
				}
				err := requestOnce(t, callAs(t, n, b.address, identitytest.Open(t, files, tt.who.Kind)), tt.says)
				synctest.Wait()
				if s := status.Convert(err); s.Code() != tt.code || !strings.Contains(s.Message(), tt.want) {
					t.Errorf("got %v, want %v with %q", err, tt.code, tt.want)
				}
				if tt.turned != "" && !slices.Contains(b.rejections.all(), tt.turned) || tt.turned == "" &&
					len(b.rejections.all()) > 0 {
					t.Errorf("rejected for %q, want %q", b.rejections.all(), tt.turned)
				}
				expect(t, "asked", len(b.asked.all()) > 0, tt.code == codes.OK)
			})
		})
	}
}

// TestStrangersTakeNoRoom: the partner can still connect while an unrelated host opens as many links as it can.
func TestStrangersTakeNoRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, house := newNetwork(), identitytest.New(t, "house")
		b := newHostAs(t, n, "db2", house.Keeper(identity.Host, "db2"))
		defer b.end()
		b.SetPeers(map[string]string{"db1": "db1.example:7412"})
		eve := house.Keeper(identity.Host, "eve")
		for range 40 {
			c := callAs(t, n, b.address, eve)
			for range 8 {
				_, _ = c.Link(t.Context())
			}
			synctest.Wait()
		}
		a := newHostAs(t, n, "db1", house.Keeper(identity.Host, "db1"))
		defer a.end()
		a.SetPeers(map[string]string{"db2": b.address})
		synctest.Wait()
		a.sendRequest("db2", 1)
		expect(t, "answers", a.answers.all(), []string{"db2 1 1"})
		for _, reason := range []string{partner.TurnedStranger, "connections"} {
			if !slices.Contains(b.rejections.all(), reason) {
				t.Errorf("no rejection for %q", reason)
			}
		}
	})
}

// TestLinksOfOne: each partner is limited to a few links.
func TestLinksOfOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, house := newNetwork(), identitytest.New(t, "house")
		b := newHostAs(t, n, "db2", house.Keeper(identity.Host, "db2"))
		defer b.end()
		b.SetPeers(map[string]string{"db1": "", "db3": ""})
		who := house.Keeper(identity.Host, "db1")
		for range 2 {
			c := callAs(t, n, b.address, who)
			for range 4 {
				if _, err := c.Link(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		synctest.Wait()
		err := requestOnce(t, callAs(t, n, b.address, who), "db1")
		if s := status.Convert(err); s.Code() != codes.ResourceExhausted ||
			!strings.Contains(s.Message(), "8 links are open") {
			t.Errorf("link 9: %v", err)
		}
		expect(t, "rejections", b.rejections.all(), []string{partner.TurnedLinks})
		if err := requestOnce(t, callAs(t, n, b.address, house.Keeper(identity.Host, "db3")), "db3"); err != nil {
			t.Errorf("the link of another partner: %v", err)
		}
	})
}

// TestFlood: a partner that sends as fast as it can is throttled before its requests reach the agent's shared
// loop.
func TestFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, house := newNetwork(), identitytest.New(t, "house")
		b := newHostAs(t, n, "db2", house.Keeper(identity.Host, "db2"))
		defer b.end()
		b.SetPeers(map[string]string{"db1": ""})
		b.set(func(_ context.Context, _ string, says []lease.PartnerMessage) ([]lease.PartnerMessage, error) {
			time.Sleep(time.Microsecond) // or virtual time would stand still
			return says, nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		stream, err := callAs(t, n, b.address, house.Keeper(identity.Host, "db1")).Link(ctx)
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			for {
				if _, err := stream.Recv(); err != nil {
					return
				}
			}
		}()
		for sequence := uint64(1); err == nil; sequence++ {
			err = stream.Send(&witnessv1.LinkRequest{Host: "db1", Start: "s", Sequence: sequence})
		}
		if asked := len(b.asked.all()); asked < 100 || asked > 200+10*50+1 {
			t.Errorf("%d requests in 10 s", asked)
		}
		if !slices.Contains(b.rejections.all(), partner.TurnedRequests) {
			t.Error("not counted")
		}
	})
}

// TestPartnerNotHeardOfYet: the host that learns of a new pair first is refused, and connects soon after the
// other has learned of it.
func TestPartnerNotHeardOfYet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, house := newNetwork(), identitytest.New(t, "house")
		a := newHostAs(t, n, "db1", house.Keeper(identity.Host, "db1"))
		defer a.end()
		b := newHostAs(t, n, "db2", house.Keeper(identity.Host, "db2"))
		defer b.end()
		a.SetPeers(map[string]string{"db2": b.address})
		synctest.Wait()
		a.sendRequest("db2", 1) // the error arrives with the first request
		time.Sleep(10 * time.Second)
		if tries := len(a.strangers.all()); tries < 20 || tries > 40 {
			t.Errorf("%d tries in 10 s", tries)
		}
		expect(t, "told", a.states.all(), []link.SessionState{{
			Endpoint: b.address, Node: "db2", Reason: link.ReasonNotPartner,
			Detail: "host db2 knows of no pair that it shares with host db1",
		}})
		b.SetPeers(map[string]string{"db1": a.address})
		synctest.Sleep(500 * time.Millisecond)
		a.sendRequest("db2", 2)
		b.sendRequest("db1", 1)
		expect(t, "answers", a.answers.all(), []string{"db2 2 1"})
		expect(t, "answers the other way", b.answers.all(), []string{"db1 1 1"})
	})
}

// TestMirrorReplaced: a replaced mirror's link is closed at its next request, and another host at the same
// address is not mistaken for it.
func TestMirrorReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, house := newNetwork(), identitytest.New(t, "house")
		a := newHostAs(t, n, "db1", house.Keeper(identity.Host, "db1"))
		defer a.end()
		b := newHostAs(t, n, "db2", house.Keeper(identity.Host, "db2"))
		a.SetPeers(map[string]string{"db2": b.address})
		b.SetPeers(map[string]string{"db1": a.address})
		synctest.Wait()
		b.sendRequest("db1", 1)
		expect(t, "answers", b.answers.all(), []string{"db1 1 1"})

		a.SetPeers(map[string]string{"db3": b.address}) // which db2 still has
		b.sendRequest("db1", 2)
		expect(t, "answers after the replacement", b.answers.all(), []string{"db1 1 1"})
		expect(t, "rejections", a.rejections.all()[0], partner.TurnedStranger)
		a.sendRequest("db3", 1)
		time.Sleep(5 * time.Second)
		a.sendRequest("db3", 2)
		expect(t, "answers of the wrong host", len(a.answers.all()), 0)
		expect(t, "requests to the wrong host", len(b.asked.all()), 0)
		b.end()
	})
}
