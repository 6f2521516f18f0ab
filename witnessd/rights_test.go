package witnessd_test

import (
	"crypto"
	"crypto/tls"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd"
)

// newTLSWorld returns a three-node witness with TLS, a CA and auditing enabled.
func newTLSWorld(t *testing.T) *world { return newTLSWorldWithLogs(t, nil) }

// newTLSWorldWithLogs also captures the nodes' logs.
func newTLSWorldWithLogs(t *testing.T, logs *slog.Logger) *world {
	t.Helper()
	p := newPKI(t, "house")
	p.signs = p.writeCAFiles(t.TempDir())
	w := (&world{t: t, pki: p, logs: logs}).startNodes("n1", "n2", "n3")
	w.createSales(w.waitLeader())
	w.waitUntil("changes are recorded", 10*time.Second, func() bool {
		_, err := w.enrollClient("n1").RevokeToken(t.Context(), &witnessv1.RevokeTokenRequest{Id: "none"})
		return reasonOf(err) == "TOKEN_UNKNOWN" && w.newestSequence() > 0 && w.isAuditing()
	})
	return w
}

// isAuditing reports whether changes are audited.
func (w *world) isAuditing() bool {
	for _, e := range w.listEvents("") {
		if e.GetCall() != "" {
			return true
		}
	}
	return false
}

func (w *world) enrollClient(id string) witnessv1.EnrollServiceClient {
	return witnessv1.NewEnrollServiceClient(w.conn(id))
}

func (w *world) listEvents(pair string) []*witnessv1.Event {
	w.t.Helper()
	m, err := w.adminClient(w.waitLeader()).ListEvents(w.t.Context(), &witnessv1.ListEventsRequest{Pair: pair, Limit: 1000})
	if err != nil {
		w.t.Fatal(err)
	}
	return m.GetEvents()
}

func (w *world) newestSequence() uint64 {
	all := w.listEvents("")
	if len(all) == 0 {
		return 0
	}
	return all[len(all)-1].GetSequence()
}

// dialAnonymous connects without a certificate.
func (w *world) dialAnonymous(id string) *grpc.ClientConn {
	w.t.Helper()
	c, err := grpc.NewClient("passthrough:///"+id+":7401", grpc.WithContextDialer(w.net.Host("client").Dial),
		grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{InsecureSkipVerify: true})))
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { _ = c.Close() })
	return c
}

func newCertRequest(t *testing.T, key crypto.Signer) string {
	t.Helper()
	raw, err := authority.Request(key, "x")
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

func newKey(t *testing.T) crypto.Signer {
	t.Helper()
	key, err := authority.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// TestGuessedTokens: guessed tokens leave no events and block no enrollment. Each guess is counted, and the
// source address is logged at a limited rate.
func TestGuessedTokens(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		logged := &lines{}
		w := newTLSWorldWithLogs(t, slog.New(slog.NewTextHandler(logged, nil)))
		made, err := w.enrollClient("n1").CreateToken(t.Context(), &witnessv1.CreateTokenRequest{Host: "db1"})
		if err != nil {
			t.Fatal(err)
		}
		before, counted := w.newestSequence(), w.countRejections("enrolment")
		key := newKey(t)
		parts := strings.Split(made.GetToken(), ".")
		parts[2] = strings.Repeat("A", len(parts[2]))
		guesser := witnessv1.NewEnrollServiceClient(w.dialAnonymous(w.anyFollower()))
		for range 200 {
			_, err := guesser.Enroll(t.Context(), &witnessv1.EnrollRequest{
				Host: "db1", Request: newCertRequest(t, key), Token: strings.Join(parts, ".")})
			if reasonOf(err) != "TOKEN_UNKNOWN" {
				t.Fatalf("a guessed token: %v", err)
			}
		}
		if after := w.newestSequence(); after != before {
			t.Errorf("%d events from unauthenticated callers", after-before)
		}
		if n := w.countRejections("enrolment") - counted; n != 200 {
			t.Errorf("%v guesses are counted, want 200", n)
		}
		if n := len(logged.linesWith("call refused", "call=Enroll", "caller=nobody", "from=client:")); n == 0 || n > 30 {
			t.Errorf("%d lines in the log name the guesser", n)
		}
		got, err := witnessv1.NewEnrollServiceClient(w.dialAnonymous(w.anyFollower())).Enroll(t.Context(),
			&witnessv1.EnrollRequest{Host: "db1", Request: newCertRequest(t, key), Token: made.GetToken()})
		if err != nil {
			t.Fatalf("the token's owner: %v", err)
		}
		all := w.listEvents("")
		if e := all[len(all)-1]; e.GetBy() != "token "+made.GetKept().GetId() || got.GetSerial() == "" || !strings.Contains(e.GetRequest(), `"serial":"`+got.GetSerial()+`"`) ||
			strings.Contains(e.GetRequest(), parts[1]) {
			t.Errorf("the history has %v, and the serial number is %q", e, got.GetSerial())
		}
	})
}

// TestRenewal: a host can renew only its own key, at a limited rate. A request for another key may be theft, and
// is logged.
func TestRenewal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		logged := &lines{}
		w := newTLSWorldWithLogs(t, slog.New(slog.NewTextHandler(logged, nil)))
		who := identity.Identity{Kind: identity.Host, Name: "db1"}
		k := w.pki.keeperFor(who)
		own, err := k.Key()
		if err != nil {
			t.Fatal(err)
		}
		renew := func(at string, key crypto.Signer) error {
			conn, err := grpc.NewClient("passthrough:///"+at+":7401", grpc.WithContextDialer(w.net.Host("client").Dial),
				grpc.WithTransportCredentials(k.Dialer(identity.Only(identity.Node))))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			_, err = witnessv1.NewEnrollServiceClient(conn).Renew(t.Context(), &witnessv1.RenewRequest{
				Request: newCertRequest(t, key)})
			return err
		}
		for _, at := range []string{w.waitLeader(), w.anyFollower()} {
			if err := renew(at, newKey(t)); status.Code(err) != codes.InvalidArgument {
				t.Errorf("another's key at %s: %v", at, err)
			}
			if err := renew(at, own); err != nil {
				t.Errorf("its own key at %s: %v", at, err)
			}
		}
		if n := len(logged.linesWith("call refused", "call=Renew", `caller="host db1"`, "not for the current key")); n != 2 || w.countRejections("request") != 2 {
			t.Errorf("%d renewals for another's key in the log and %v counted, want 2", n, w.countRejections("request"))
		}
		before := w.newestSequence()
		refused := 0
		for range 50 {
			if reasonOf(renew(w.ids[0], own)) == "TOO_MANY_ENROLMENTS" {
				refused++
			}
		}
		if after := w.newestSequence(); refused < 40 || after-before > 10 {
			t.Errorf("%d of 50 renewals refused, %d in the history", refused, after-before)
		}
	})
}

// TestRefusalsAreBounded: one user's repeated refusals do not evict the rest of the history. Unrecorded refusals
// are counted, and the log names the user.
func TestRefusalsAreBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		logged := &lines{}
		w := newTLSWorldWithLogs(t, slog.New(slog.NewTextHandler(logged, nil)))
		before := w.newestSequence()
		for range 500 {
			if _, err := w.adminClient("n1").Pause(t.Context(), &witnessv1.PauseRequest{Pair: "typo"}); reasonOf(err) != "UNKNOWN_PAIR" {
				t.Fatal(err)
			}
		}
		n := w.newestSequence() - before
		if n == 0 || n > 30 {
			t.Errorf("%d events of 500 refusals", n)
		}
		if counted := w.countRejections("refusals"); counted != float64(500-n) {
			t.Errorf("%v refusals are counted, want the %d that are not in the history", counted, 500-n)
		}
		if n := len(logged.linesWith("call refused", "call=Pause", "user client (admin)")); n == 0 || n > 30 {
			t.Errorf("%d lines in the log name the user", n)
		}
		// Those events name a pair that never existed.
		_, err := w.adminClient("n1").ListEvents(t.Context(), &witnessv1.ListEventsRequest{Pair: "typo"})
		if status.Code(err) != codes.NotFound {
			t.Errorf("events of a pair that is not there: %v", err)
		}
	})
}

// TestExpiredUser: an expired user certificate is refused, even on an existing connection.
func TestExpiredUser(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		w.pki.valid = time.Minute
		c := witnessv1.NewAdminServiceClient(
			w.dialAs("n1", identity.Identity{Kind: identity.User, Role: identity.Admin, Name: "ann"}, w.pki))
		watch, err := c.WatchPairs(t.Context(), &witnessv1.WatchPairsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		pause := func() error {
			_, err := c.Pause(t.Context(), &witnessv1.PauseRequest{Pair: "sales"})
			return err
		}
		if err := pause(); err != nil {
			t.Fatal(err)
		}
		for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); {
			if _, err = watch.Recv(); err != nil {
				break
			}
		}
		if status.Code(err) != codes.Unauthenticated {
			t.Errorf("watch with an expired certificate: %v", err)
		}
		if err := pause(); status.Code(err) != codes.Unauthenticated {
			t.Errorf("change with an expired certificate: %v", err)
		}
	})
}

// TestLabelledHistory: a user limited by labels gets the requested number of events, and no other pairs' names.
func TestLabelledHistory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		w.createPair("n1", "stock", "c", "d")
		if _, err := w.adminClient("n1").SetLabels(t.Context(), &witnessv1.SetLabelsRequest{
			Pair: "sales", Labels: []string{"team=payroll"}}); err != nil {
			t.Fatal(err)
		}
		for range 30 { // newer than all that the viewer may see
			_, _ = w.adminClient("n1").Pause(t.Context(), &witnessv1.PauseRequest{Pair: "stock"})
			_, _ = w.adminClient("n1").Resume(t.Context(), &witnessv1.ResumeRequest{Pair: "stock"})
		}
		c := witnessv1.NewAdminServiceClient(w.dialAs(w.anyFollower(), identity.Identity{
			Kind: identity.User, Role: identity.Viewer, Name: "v", Labels: []string{"team=payroll"}}, w.pki))
		m, err := c.ListEvents(t.Context(), &witnessv1.ListEventsRequest{Limit: 2})
		if err != nil || len(m.GetEvents()) != 2 {
			t.Errorf("%d events, want 2: %v", len(m.GetEvents()), err)
		}
		hidden, err := c.ListEvents(t.Context(), &witnessv1.ListEventsRequest{Pair: "stock"})
		_, other := c.ListEvents(t.Context(), &witnessv1.ListEventsRequest{Pair: "xxxxx"})
		if status.Code(err) != codes.NotFound || len(hidden.GetEvents()) > 0 ||
			strings.ReplaceAll(status.Convert(err).Message(), "stock", "xxxxx") != status.Convert(other).Message() {
			t.Errorf("a hidden pair: %v; one that is not there: %v", err, other)
		}
		st, err := witnessv1.NewWitnessServiceClient(w.dialAs("n1", identity.Identity{
			Kind: identity.User, Role: identity.Viewer, Name: "v", Labels: []string{"team=payroll"}}, w.pki)).
			GetStatus(t.Context(), &witnessv1.GetStatusRequest{})
		if err != nil || st.GetPairs() != 1 {
			t.Errorf("%d pairs in the status, want 1: %v", st.GetPairs(), err)
		}
	})
}

// TestStatusNamesHostsByLabel: the status lists hosts with certificate problems, filtered by the user's labels.
func TestStatusNamesHostsByLabel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		w.createPair("n1", "stock", "c", "d")
		if _, err := w.adminClient("n1").SetLabels(t.Context(), &witnessv1.SetLabelsRequest{
			Pair: "sales", Labels: []string{"team=payroll"}}); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"a", "b", "c", "d"} {
			w.startAgent(name, "n1").updateReport(func(r *witnessv1.PairReport) {
				r.Engine = &witnessv1.EngineState{Running: true, SystemId: "7", CertWarning: name == "b" || name == "c"}
			})
		}
		viewer := func(labels ...string) func() []string {
			c := witnessv1.NewWitnessServiceClient(w.dialAs(w.anyFollower(), identity.Identity{
				Kind: identity.User, Role: identity.Viewer, Name: "v", Labels: labels}, w.pki))
			return func() []string {
				st, err := c.GetStatus(t.Context(), &witnessv1.GetStatusRequest{})
				if err != nil {
					t.Fatal(err)
				}
				return st.GetCertWarnings()
			}
		}
		all := viewer()
		w.waitUntil("both are named", 10*time.Second, func() bool { return slices.Equal(all(), []string{"b", "c"}) })
		if got := viewer("team=payroll")(); !slices.Equal(got, []string{"b"}) {
			t.Errorf("a viewer of sales learns of %q", got)
		}
	})
}

// TestWatchOutlivesNoLabel: once the label that allowed an event watch is removed, the watch fails as for an
// unknown pair.
func TestWatchOutlivesNoLabel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		label := func(labels ...string) {
			t.Helper()
			if _, err := w.adminClient("n1").SetLabels(t.Context(), &witnessv1.SetLabelsRequest{Pair: "sales", Labels: labels}); err != nil {
				t.Fatal(err)
			}
		}
		label("team=payroll")
		time.Sleep(time.Second) // a follower's own ledger answers
		c := witnessv1.NewAdminServiceClient(w.dialAs(w.anyFollower(), identity.Identity{
			Kind: identity.User, Role: identity.Operator, Name: "o", Labels: []string{"team=payroll"}}, w.pki))
		stream, err := c.WatchEvents(t.Context(), &witnessv1.WatchEventsRequest{Pair: "sales"})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := stream.Recv(); err != nil {
			t.Fatalf("while the pair has the label: %v", err)
		}
		label()
		if _, err := w.adminClient("n1").Pause(t.Context(), &witnessv1.PauseRequest{Pair: "sales"}); err != nil {
			t.Fatal(err)
		}
		for end := time.Now().Add(10 * time.Second); err == nil && time.Now().Before(end); {
			var m *witnessv1.WatchEventsResponse
			m, err = stream.Recv()
			for _, e := range m.GetEvents() {
				if e.GetKind() == "MODE_CHANGED" {
					t.Errorf("seen after the label was taken away: %v", e)
				}
			}
		}
		_, absent := c.ListEvents(t.Context(), &witnessv1.ListEventsRequest{Pair: "xxxxx"})
		if status.Code(err) != codes.NotFound ||
			strings.ReplaceAll(status.Convert(err).Message(), "sales", "xxxxx") != status.Convert(absent).Message() {
			t.Errorf("the watch ended with %v; of a pair that is not there: %v", err, absent)
		}
	})
}

// TestTransferIsRecorded: a transfer is audited although the node loses the leadership by it.
func TestTransferIsRecorded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		if _, err := w.witnessClient("n1").TransferLeadership(t.Context(), &witnessv1.TransferLeadershipRequest{}); err != nil {
			t.Fatal(err)
		}
		for _, e := range w.listEvents("") {
			if e.GetCall() == "TransferLeadership" && e.GetOutcome() == "STARTED" {
				return
			}
		}
		t.Error("a change of leader that was asked for is not in the history")
	})
}

// TestTransfersAtOnce: two concurrent transfers move the leadership only once.
func TestTransfersAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		w.net.SetLatency(20 * time.Millisecond)
		former := w.waitLeader()
		done := make(chan error, 2)
		for range 2 {
			go func() {
				_, err := w.witnessClient(former).TransferLeadership(t.Context(), &witnessv1.TransferLeadershipRequest{})
				done <- err
			}()
			time.Sleep(70 * time.Millisecond)
		}
		if first, second := <-done, <-done; (first == nil) == (second == nil) {
			t.Errorf("%v, %v", first, second)
		}
	})
}

// TestNodeReadRights: a node may read through another node, and a removed node cannot forward users' calls.
func TestNodeReadRights(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		leader, follower := w.waitLeader(), w.anyFollower()
		n := w.dialAs(follower, identity.Identity{Kind: identity.Node, Name: leader}, w.pki)
		if _, err := witnessv1.NewAdminServiceClient(n).GetPair(t.Context(), &witnessv1.GetPairRequest{Pair: "sales"}); err != nil {
			t.Errorf("a node reads through another: %v", err)
		}
		for name, want := range map[string]codes.Code{follower: codes.OK, "n9": codes.InvalidArgument} {
			ctx := metadata.AppendToOutgoingContext(t.Context(), "witness-passed-on-by", name,
				"witness-caller", "witness://house/user/admin/root")
			c := w.dialAs(leader, identity.Identity{Kind: identity.Node, Name: name}, w.pki)
			_, err := witnessv1.NewAdminServiceClient(c).Resume(ctx, &witnessv1.ResumeRequest{Pair: "sales"})
			if status.Code(err) != want {
				t.Errorf("%s forwards an admin's call: %v, want %v", name, err, want)
			}
		}
	})
}

// writeCAFiles writes the CA files of a signing node to a directory.
func (p *testPKI) writeCAFiles(dir string) witnessd.AuthorityConfig {
	p.t.Helper()
	secret, err := p.house.KeyPEM()
	if err != nil {
		p.t.Fatal(err)
	}
	c := witnessd.AuthorityConfig{Cert: filepath.Join(dir, "ca.crt"), Key: filepath.Join(dir, "ca.key"), Days: 30}
	p.writeFile(c.Cert, p.house.CertPEM())
	p.writeFile(c.Key, secret)
	return c
}
