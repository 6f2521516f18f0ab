package witnessd_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/identitytest"
	"github.com/witnessd/witnessd/witnessd"
)

// testPKI issues certificates from one CA, with one revocation list.
type testPKI struct {
	t       *testing.T
	house   identitytest.CA
	valid   time.Duration            // applies to certificates issued from now on
	revoked string                   // the revocation list
	signs   witnessd.AuthorityConfig // of every node

	mu    sync.Mutex
	known []*issuedCert
}

type issuedCert struct {
	*identity.Keeper
	who   identity.Identity
	files identity.Files
}

func newPKI(t *testing.T, witness string) *testPKI {
	p := &testPKI{
		t: t, house: identitytest.New(t, witness), valid: 100 * time.Hour, revoked: filepath.Join(t.TempDir(), "revoked.crl"),
	}
	p.writeFile(p.revoked, p.house.Revoked())
	return p
}

func (p *testPKI) writeFile(path string, raw []byte) {
	p.t.Helper()
	if err := os.WriteFile(path, raw, 0o600); err != nil {
		p.t.Fatal(err)
	}
}

func (p *testPKI) keeperFor(who identity.Identity) *identity.Keeper {
	return p.issueCert(who, time.Now()).Keeper
}

// issueCert issues a certificate at the given time.
func (p *testPKI) issueCert(who identity.Identity, signed time.Time) *issuedCert {
	p.t.Helper()
	one := &issuedCert{who: who, files: p.house.At(signed).Files(who, p.valid)}
	one.files.Revoked = p.revoked
	one.Keeper = identitytest.Open(p.t, one.files, who.Kind)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.known = append(p.known, one)
	return one
}

// credentialsFor returns the credentials of the world's clients, who are admins, and of its agents.
func (w *world) credentialsFor(from string) credentials.TransportCredentials {
	var k *identity.Keeper
	if w.pki != nil {
		who := identity.Identity{Kind: identity.Host, Name: from}
		if strings.HasPrefix(from, "client") {
			who = identity.Identity{Kind: identity.User, Role: identity.Admin, Name: from}
		}
		k = w.pki.keeperFor(who)
	}
	return k.Dialer(identity.Only(identity.Node))
}

// dialAs connects with another identity.
func (w *world) dialAs(id string, who identity.Identity, of *testPKI) *grpc.ClientConn {
	w.t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+id+":7401", grpc.WithContextDialer(w.net.Host("client").Dial),
		grpc.WithTransportCredentials(of.keeperFor(who).Dialer(identity.Only(identity.Node))))
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// TestCertificateMetrics: the certificate problems in the status are also exported as metrics.
func TestCertificateMetrics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPKI(t, "house")
		w := (&world{t: t, pki: p}).startNodes("n1", "n2", "n3")
		w.waitLeader()
		expect := func(name string, want float64) {
			t.Helper()
			if got := w.metricValue("n1", "witnessd_"+name); got != want {
				t.Errorf("%s is %v, want %v", name, got, want)
			}
		}
		expect("insecure", 0)
		expect("certificate_trouble", 0)
		left := w.metricValue("n1", "witnessd_certificate_expires_seconds") - w.metricValue("n1", "witnessd_certificate_renew_by_seconds")
		if hours := left / 3600; hours < 8 || hours > 9 {
			t.Errorf("of 100 hours the last %v are for an alarm", hours)
		}
		p.writeFile(p.revoked, []byte("half a list"))
		time.Sleep(5 * time.Second)
		expect("certificate_trouble", 1)
	})
}

// TestIdentities checks the rights of each kind of identity on real nodes with TLS, including forwarded calls.
func TestIdentities(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := (&world{t: t, pki: newPKI(t, "house")}).startNodes("n1", "n2", "n3")
		pair := w.createSales(w.waitLeader())
		user := func(role identity.Role) identity.Identity {
			return identity.Identity{Kind: identity.User, Role: role, Name: "ann"}
		}
		pause := func(ctx context.Context, c *grpc.ClientConn) error {
			_, err := witnessv1.NewAdminServiceClient(c).Pause(ctx, &witnessv1.PauseRequest{Pair: "sales", By: "boss"})
			return err
		}
		readPair := func(ctx context.Context, c *grpc.ClientConn) error {
			_, err := witnessv1.NewAdminServiceClient(c).GetPair(ctx, &witnessv1.GetPairRequest{Pair: "sales"})
			return err
		}
		backup := func(ctx context.Context, c *grpc.ClientConn) error {
			s, err := witnessv1.NewWitnessServiceClient(c).Snapshot(ctx, &witnessv1.SnapshotRequest{})
			if err == nil {
				_, err = s.Recv()
			}
			return err
		}
		relay := func(ctx context.Context, c *grpc.ClientConn) error {
			s, err := witnessv1.NewRelayServiceClient(c).Relay(ctx)
			if err != nil {
				return err
			}
			_ = s.Send(&witnessv1.RelayRequest{Node: "n2"})
			_, err = s.Recv()
			return err
		}
		session := func(host string) func(context.Context, *grpc.ClientConn) error {
			return func(ctx context.Context, c *grpc.ClientConn) error {
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				s, err := witnessv1.NewAgentServiceClient(c).Session(ctx)
				if err != nil {
					return err
				}
				_ = s.Send(&witnessv1.SessionRequest{Message: &witnessv1.SessionRequest_Hello{
					Hello: &witnessv1.Hello{Host: host, AgentId: "x", Start: "y"}}})
				_, err = s.Recv()
				return err
			}
		}
		host := identity.Identity{Kind: identity.Host, Name: "a"}
		limited := user(identity.Admin)
		limited.Labels = []string{"team=other"}
		payroll := user(identity.Admin)
		payroll.Labels = []string{"team=payroll"}
		label := func(ctx context.Context, c *grpc.ClientConn) error {
			_, err := witnessv1.NewAdminServiceClient(c).SetLabels(ctx, &witnessv1.SetLabelsRequest{
				Pair: "sales", Labels: []string{"env=prod", "team=payroll"}})
			return err
		}
		w.waitUntil("labels are taken", 10*time.Second, func() bool { return label(t.Context(), w.conn("n1")) == nil })
		w.createPair("n1", "stock", "c", "d")
		// Only nodes can forward a caller's identity.
		pretend := func(ctx context.Context, c *grpc.ClientConn) error {
			return pause(metadata.AppendToOutgoingContext(ctx, "witness-passed-on-by", "n2",
				"witness-caller", "witness://house/user/admin/root"), c)
		}
		node := identity.Identity{Kind: identity.Node, Name: "n2"}
		for _, c := range []struct {
			what string
			who  identity.Identity
			call func(context.Context, *grpc.ClientConn) error
			code codes.Code
		}{
			{"viewer reads", user(identity.Viewer), readPair, codes.OK},
			{"viewer pauses", user(identity.Viewer), pause, codes.PermissionDenied},
			{"viewer takes a backup", user(identity.Viewer), backup, codes.PermissionDenied},
			{"operator pauses", user(identity.Operator), pause, codes.OK},
			{"operator takes a backup", user(identity.Operator), backup, codes.PermissionDenied},
			{"admin takes a backup", user(identity.Admin), backup, codes.OK},
			{"admin of other pairs reads", limited, readPair, codes.NotFound},
			{"admin of other pairs pauses", limited, pause, codes.NotFound},
			{"admin of these pairs reads", payroll, readPair, codes.OK},
			{"admin of these pairs takes labels away", payroll, label, codes.PermissionDenied},
			{"admin of other pairs takes a backup", limited, backup, codes.PermissionDenied},
			{"host pauses", host, pause, codes.PermissionDenied},
			{"host reads", host, readPair, codes.PermissionDenied},
			{"host reports for itself", host, session("a"), codes.OK},
			{"host reports for another", host, session("b"), codes.PermissionDenied},
			{"admin as an agent", user(identity.Admin), session("ann"), codes.PermissionDenied},
			{"node as an agent", node, session("n2"), codes.PermissionDenied},
			{"node pauses", node, pause, codes.PermissionDenied},
			{"host relays", host, relay, codes.PermissionDenied},
			{"viewer fakes a forwarded call", user(identity.Viewer), pretend, codes.PermissionDenied},
		} {
			for _, at := range []string{w.waitLeader(), w.anyFollower()} {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				if err := c.call(ctx, w.dialAs(at, c.who, w.pki)); status.Code(err) != c.code {
					t.Errorf("%s at %s: %v, want %v", c.what, at, err, c.code)
				}
				cancel()
			}
		}
		// What is not named is left out.
		for who, want := range map[string]int{"team=payroll": 1, "team=other": 0} {
			i := user(identity.Viewer)
			i.Labels = []string{who}
			c := witnessv1.NewAdminServiceClient(w.dialAs(w.anyFollower(), i, w.pki))
			pairs, err := c.ListPairs(t.Context(), &witnessv1.ListPairsRequest{})
			if err != nil || len(pairs.GetPairs()) != want {
				t.Errorf("%s sees %d pairs, want %d: %v", who, len(pairs.GetPairs()), want, err)
			}
			events, err := c.ListEvents(t.Context(), &witnessv1.ListEventsRequest{})
			if err != nil || (len(events.GetEvents()) > 0) != (want > 0) {
				t.Errorf("%s sees %d events: %v", who, len(events.GetEvents()), err)
			}
			for _, e := range events.GetEvents() {
				if e.GetPair() != pair.GetId() {
					t.Errorf("%s sees an event of %s", who, e.GetPairName())
				}
			}
			stale, err := c.ListPairs(t.Context(), &witnessv1.ListPairsRequest{Stale: true})
			if err != nil || len(stale.GetPairs()) != want {
				t.Errorf("%s sees %d old pairs, want %d: %v", who, len(stale.GetPairs()), want, err)
			}
			watch, err := c.WatchPairs(t.Context(), &witnessv1.WatchPairsRequest{})
			if err != nil {
				t.Fatal(err)
			}
			if m, err := watch.Recv(); err != nil || len(m.GetPairs()) != want {
				t.Errorf("%s watches %d pairs, want %d: %v", who, len(m.GetPairs()), want, err)
			}
		}
		// Certificates of another witness, and from another CA.
		for _, other := range []string{"garden", "house"} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			if err := readPair(ctx, w.dialAs("n1", user(identity.Admin), newPKI(t, other))); status.Code(err) != codes.Unavailable {
				t.Errorf("an admin of %s: %v", other, err)
			}
			cancel()
		}
		events, err := w.adminClient("n1").ListEvents(t.Context(), &witnessv1.ListEventsRequest{Pair: pair.GetId()})
		if err != nil {
			t.Fatal(err)
		}
		var by []string
		for _, e := range events.GetEvents() {
			by = append(by, e.GetBy())
		}
		if requesters := strings.Join(by, ", "); !strings.Contains(requesters, "ann for boss") || strings.Contains(requesters, "for ann") {
			t.Errorf("the history names %s", requesters)
		}
	})
}
