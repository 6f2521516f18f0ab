package certificate

import (
	"context"
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/identitytest"
	"github.com/witnessd/witnessd/test/need"
)

// fakeSigner is a node that signs certificates.
type fakeSigner struct {
	witnessv1.UnimplementedEnrollServiceServer
	house  identitytest.CA
	trusts []byte // CA certificates
	before func() // is called before it answers
	asked  atomic.Int32

	mu      sync.Mutex
	refusal error
}

func (o *fakeSigner) refuse(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.refusal = err
}

func (o *fakeSigner) sign(host, request string) (string, error) {
	o.asked.Add(1)
	if o.before != nil {
		o.before()
	}
	o.mu.Lock()
	refusal := o.refusal
	o.mu.Unlock()
	if refusal != nil {
		return "", refusal
	}
	key, err := authority.RequestedKey([]byte(request))
	if err != nil {
		return "", err
	}
	who := identity.Identity{Witness: "house", Kind: identity.Host, Name: host}
	raw, err := o.house.Sign(key, who, time.Now(), 30*24*time.Hour)
	return string(raw), err
}

func (o *fakeSigner) Enroll(_ context.Context, m *witnessv1.EnrollRequest) (*witnessv1.EnrollResponse, error) {
	certificate, err := o.sign(m.GetHost(), m.GetRequest())
	return &witnessv1.EnrollResponse{Certificate: certificate, Authority: string(o.trusts)}, err
}

func (o *fakeSigner) Renew(ctx context.Context, m *witnessv1.RenewRequest) (*witnessv1.RenewResponse, error) {
	who, _ := identity.PeerOf(ctx)
	certificate, err := o.sign(who.Name, m.GetRequest())
	return &witnessv1.RenewResponse{Certificate: certificate}, err
}

func (o *fakeSigner) serve(t *testing.T, l net.Listener) {
	l, creds := identitytest.WrapListener(l, o.house.Keeper(identity.Node, "n1"), nil)
	server := grpc.NewServer(creds)
	witnessv1.RegisterEnrollServiceServer(server, o)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
}

func TestEnroll(t *testing.T) {
	house, other := identitytest.New(t, "house"), identitytest.New(t, "house")
	both := slices.Concat(other.CertPEM(), house.CertPEM())
	for _, tt := range []struct {
		name   string
		here   []byte // ca.crt; nil: none
		trusts []byte // what the node sends
		spoil  bool   // writing the certificate fails after the token is spent
		want   string
		asked  int32
		ca     []byte // afterwards
	}{
		{"a new host", nil, house.CertPEM(), false, "", 1, house.CertPEM()},
		{"during a CA rotation", nil, both, false, "", 1, both},
		{"re-enrollment with an existing CA file", both, house.CertPEM(), false, "", 1, both},
		{
			"existing file of another CA", other.CertPEM(), both, false, "ca.crt does not contain the CA", 0,
			other.CertPEM(),
		},
		{"the witness sends another CA", nil, other.CertPEM(), false, "did not send the CA", 1, nil},
		{"a disk that fails late", nil, house.CertPEM(), true, "used up: fix the cause, then create a new token", 1, nil},
		{"a disk that fails late, again", both, both, true, "used up", 1, both},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "tls")
			c := config.Config{Host: "db1", TLS: identity.Files{
				Cert: filepath.Join(dir, "tls.crt"), Key: filepath.Join(dir, "tls.key"), CA: filepath.Join(dir, "ca.crt"),
			}}
			if tt.here != nil {
				if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(c.TLS.CA, tt.here, 0o600)); err != nil {
					t.Fatal(err)
				}
			}
			o := &fakeSigner{house: house, trusts: tt.trusts}
			if tt.spoil {
				o.before = func() { blockWrites(t, filepath.Join(dir, "tls.crt")) }
			}
			listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			o.serve(t, listener)
			c.Witness.Endpoints = []string{listener.Addr().String()}
			der, _ := pem.Decode(house.CertPEM())
			token := identity.Token{ID: "id", Secret: "secret", Authority: sha256.Sum256(der.Bytes)}
			who, err := Enroll(t.Context(), c, token.String())
			if tt.want == "" && (err != nil || who.Name != "db1") ||
				tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)) {
				t.Errorf("%v, %v, want %q", who, err, tt.want)
			}
			if asked := o.asked.Load(); asked != tt.asked {
				t.Errorf("asked %d times", asked)
			}
			if raw, _ := os.ReadFile(c.TLS.CA); string(raw) != string(tt.ca) {
				t.Errorf("ca.crt holds\n%s", raw)
			}
			_, missing := os.Stat(c.TLS.Key)
			if (missing == nil) != (tt.want == "") {
				t.Errorf("key: %v", missing)
			}
		})
	}
}

// startRenewals runs only the renewal loop, with a 30-day certificate.
func startRenewals(t *testing.T, o *fakeSigner) (own *Own, log *strings.Builder) {
	t.Helper()
	l := bufconn.Listen(256 << 10)
	o.serve(t, l)
	f := o.house.Files(identity.Identity{Kind: identity.Host, Name: "db1"}, 30*24*time.Hour)
	k := identitytest.Open(t, f, identity.Host)
	log = &strings.Builder{}
	own = &Own{
		Config: config.Config{Host: "db1", TLS: f}, Identity: k, Log: slog.New(slog.NewTextHandler(log, nil)),
		Nodes: func() []string { return []string{"w1:7401"} },
		Dial:  func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) },
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); own.keepRenewed(ctx) }()
	t.Cleanup(func() { cancel(); <-ended })
	return own, log
}

// TestRenewal: a certificate is renewed after two thirds of its lifetime, with jitter. A witness without a CA is
// rarely retried. A failure is logged again for the next certificate.
func TestRenewal(t *testing.T) {
	need.Time(t)
	const day = 24 * time.Hour
	refused := func(reason string) error {
		s, _ := status.New(codes.FailedPrecondition, "because").WithDetails(&errdetails.ErrorInfo{Reason: reason})
		return s.Err()
	}
	t.Run("in time", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			o := &fakeSigner{house: identitytest.New(t, "house")}
			own, log := startRenewals(t, o)
			k := own.Identity
			first := k.Expires()
			time.Sleep(20*day - 10*time.Minute)
			if n := o.asked.Load(); n != 0 {
				t.Errorf("asked %d times before two thirds are over", n)
			}
			time.Sleep(day + 30*time.Minute)
			if n := o.asked.Load(); n != 1 || !k.Expires().After(first.Add(19*day)) {
				t.Errorf("asked %d times, expires %v:\n%s", n, k.Expires(), log)
			}
		})
	})
	t.Run("spread", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			var all []*fakeSigner
			for range 30 {
				all = append(all, &fakeSigner{house: identitytest.New(t, "house")})
				startRenewals(t, all[len(all)-1])
			}
			time.Sleep(20*day + 12*time.Hour)
			done := int32(0)
			for _, o := range all {
				done += o.asked.Load()
			}
			if done < 3 || done > 27 {
				t.Errorf("%d of 30 hosts were renewed in the first half of a day", done)
			}
		})
	})
	t.Run("no CA", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			o := &fakeSigner{house: identitytest.New(t, "house"), refusal: refused("NO_AUTHORITY")}
			_, log := startRenewals(t, o)
			synctest.Sleep(29 * day)
			if n := o.asked.Load(); n < 7 || n > 9 {
				t.Errorf("asked %d times in 9 days", n)
			}
			if n := strings.Count(log.String(), "not renewed"); n != 1 {
				t.Errorf("logged %d times", n)
			}
		})
	})
	t.Run("fails with two certificates", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			o := &fakeSigner{house: identitytest.New(t, "house"), refusal: refused("INTERNAL")}
			own, log := startRenewals(t, o)
			k := own.Identity
			first := k.Expires()
			synctest.Sleep(22 * day)
			logged := strings.Count(log.String(), "not renewed")
			o.refuse(nil)
			time.Sleep(day)
			if !k.Expires().After(first) {
				t.Fatal("not renewed")
			}
			o.refuse(refused("INTERNAL"))
			synctest.Sleep(22 * day)
			if n := strings.Count(log.String(), "not renewed"); logged < 1 || logged > 6 || n-logged < 1 || n-logged > 6 {
				t.Errorf("logged %d times for the first certificate, %d times for the second", logged, n-logged)
			}
		})
	})
}

// TestRenewalLeavesOthersFilesAlone: a key and certificate installed manually before or during a renewal are
// kept, and still match at the next start.
func TestRenewalLeavesOthersFilesAlone(t *testing.T) {
	const day = 24 * time.Hour
	db1 := identity.Identity{Kind: identity.Host, Name: "db1"}
	asScpLeavesIt := func(t *testing.T, o *fakeSigner, own *Own) {
		o.house.Replace(own.Config.TLS, db1, 365*day)
		if err := os.Chmod(own.Config.TLS.Key, 0o644); err != nil {
			t.Error(err)
		}
	}
	// As issued by witnessctl certs host --request.
	forTheSameKey := func(t *testing.T, o *fakeSigner, own *Own) {
		key, err := own.Identity.Key()
		if err != nil {
			t.Error(err)
			return
		}
		certificate, err := o.house.Sign(key.Public(), own.Identity.Self(), time.Now(), 365*day)
		if err := errors.Join(err, os.WriteFile(own.Config.TLS.Cert, certificate, 0o600)); err != nil {
			t.Error(err)
		}
		own.Identity.Reload(t.Context())
	}
	for _, tt := range []struct {
		name  string
		put   func(*testing.T, *fakeSigner, *Own)
		early bool // before the witness is asked, not while it signs
		told  string
	}{
		{"before, not reloaded", asScpLeavesIt, true, "is not the certificate in force"},
		{"meanwhile, not reloaded", asScpLeavesIt, false, "discarded the renewed certificate"},
		{"meanwhile", func(_ *testing.T, o *fakeSigner, own *Own) { o.house.Replace(own.Config.TLS, db1, 365*day) }, false,
			"discarded the renewed certificate"},
		{"meanwhile, same key, reloaded", forTheSameKey, false, "was replaced meanwhile"},
		{"meanwhile, the key first", func(t *testing.T, o *fakeSigner, own *Own) {
			other := o.house.Files(db1, 365*day)
			if err := os.Rename(other.Key, own.Config.TLS.Key); err != nil {
				t.Error(err)
			}
		}, false, "private key does not match"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				started := make(chan *Own, 1)
				var once sync.Once
				var want []byte
				o := &fakeSigner{house: identitytest.New(t, "house")}
				put := func() {
					once.Do(func() {
						own := <-started
						tt.put(t, o, own)
						want, _ = os.ReadFile(own.Config.TLS.Cert)
					})
				}
				if !tt.early {
					o.before = put
				}
				own, log := startRenewals(t, o)
				started <- own
				time.Sleep(20*day - time.Hour)
				if tt.early {
					put()
				}
				synctest.Sleep(2 * day)
				if got, err := os.ReadFile(own.Config.TLS.Cert); err != nil || len(want) == 0 || string(got) != string(want) {
					t.Errorf("tls.crt was overwritten: %v", err)
				}
				if asked := o.asked.Load(); (asked == 0) != tt.early || asked > 1 {
					t.Errorf("%d certificates were signed needlessly", asked)
				}
				if !strings.Contains(log.String(), tt.told) {
					t.Errorf("logged\n%s\nwant %q", log, tt.told)
				}
			})
		})
	}
}

// blockWrites makes a file impossible to replace, for root too.
func blockWrites(t *testing.T, path string) {
	t.Helper()
	if err := os.MkdirAll(path+".new", 0o700); err != nil {
		t.Fatal(err)
	}
}
