package sqlserver

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	mssql "github.com/microsoft/go-mssqldb"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/socket"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
)

const testPassword = "pass-0f-the-agent"

// Addresses that a tap's sockets claim to have. Nothing is ever sent to them: the sockets are on the loopback.
const (
	thisHost  = "192.0.2.1"
	otherHost = "192.0.2.2"
)

// tap dials a fake on the loopback, whatever the address, keeps what the client sends, and can pretend that the socket
// leads elsewhere.
type tap struct {
	server *sqlservertest.Instance
	remote string // "" for the true address

	mu   sync.Mutex
	sent []byte
}

type tapped struct {
	net.Conn
	tap *tap
}

func (t *tap) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	socket, err := socket.Dial(ctx, network, t.server.Address())
	return tapped{socket, t}, err
}

func (c tapped) Write(b []byte) (int, error) {
	c.tap.mu.Lock()
	c.tap.sent = append(c.tap.sent, b...)
	c.tap.mu.Unlock()
	return c.Conn.Write(b)
}

func (c tapped) LocalAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(thisHost)} }

func (c tapped) RemoteAddr() net.Addr {
	if c.tap.remote == "" {
		return c.Conn.RemoteAddr()
	}
	return &net.TCPAddr{IP: net.ParseIP(c.tap.remote)}
}

// sawPassword looks for the password as LOGIN7 has it: UTF-16, with the halves of each byte swapped, XOR 0xA5.
func (t *tap) sawPassword() bool {
	var wire []byte
	for _, b := range []byte(testPassword) {
		wire = append(wire, (b<<4|b>>4)^0xA5, 0xA5)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return bytes.Contains(t.sent, wire)
}

// login sends one statement through the tap.
func (t *tap) login(ctx context.Context, cfg Config, address string) error {
	c := newConnector(cfg, address)
	c.dial = t.dial
	client := newClient(c)
	defer client.Close()
	_, err := client.Started(ctx)
	return err
}

func startServer(t *testing.T, o sqlservertest.Options) *sqlservertest.Instance {
	o.Login, o.Endpoint = "sa:"+testPassword, sqlservertest.NoEndpoint
	return sqlservertest.Start(t, o)
}

func tempFile(t *testing.T, content []byte) string {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func loginConfig(t *testing.T, listen string) Config {
	cfg := Default()
	cfg.Listen, cfg.User, cfg.PasswordFile = listen, "sa", tempFile(t, []byte(testPassword))
	return cfg
}

// installedCertificate returns a certificate for sql.test, with its PEM file and its fingerprint.
func installedCertificate(t *testing.T, validFor time.Duration) (*tls.Config, string, string) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), DNSNames: []string{"sql.test"},
		NotBefore: clock.Now().Add(-2 * time.Hour), NotAfter: clock.Now().Add(validFor),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}},
		tempFile(t, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), string(fingerprintOf(der))
}

// TestPasswordStaysEncrypted tries every setting, route and instance, also against a server that claims to have
// no encryption. The name is always localhost, which must have no effect.
func TestPasswordStaysEncrypted(t *testing.T) {
	t.Parallel()
	const own, partner, third = "localhost:1", "localhost:2", "localhost:3"
	cfg := loginConfig(t, own)
	cfg.ConfigurationReplica = third
	for _, noTLS := range []bool{false, true} {
		server := startServer(t, sqlservertest.Options{NoTLS: noTLS})
		for _, encrypt := range []string{encryptTrue, encryptFalse, encryptDisable} {
			for _, remote := range []string{"", thisHost, otherHost} {
				for _, address := range []string{own, partner, third} {
					for _, trust := range []bool{false, true} {
						cfg.Encrypt, cfg.TrustServerCertificate = encrypt, trust
						cfg.Partner.TrustServerCertificate, cfg.ConfigurationReplicaTLS.TrustServerCertificate = trust, trust
						wire := &tap{server: server, remote: remote}
						err := wire.login(t.Context(), cfg, address)
						// The fake never encrypts only the login, so "false" is plain as well.
						plain := encrypt != encryptTrue && remote == "" && address == own
						works := plain || !noTLS && (trust || remote != otherHost)
						if wire.sawPassword() != plain || (err == nil) != works || !works && Refusal(err) == "" {
							t.Errorf("no TLS %v, encrypt %s, %s at %q, trust %v: password in the clear %v, error %v",
								noTLS, encrypt, address, remote, trust, wire.sawPassword(), err)
						}
					}
				}
			}
		}
	}
}

func TestCertificateVerification(t *testing.T) {
	t.Parallel()
	valid, ca, pin := installedCertificate(t, time.Hour)
	expired, expiredCA, otherPin := installedCertificate(t, -time.Hour)
	good, old := startServer(t, sqlservertest.Options{TLS: valid}), startServer(t, sqlservertest.Options{TLS: expired})
	const own, partner = "sql.test:1", "192.0.2.2:1"
	for _, c := range []struct {
		what            string
		server          *sqlservertest.Instance
		address, remote string
		change          func(*Config)
		refusal         string
	}{
		{"CA", good, own, otherHost, func(c *Config) { c.Certificate = ca }, ""},
		{"strict", good, own, "", func(c *Config) { c.Encrypt, c.Certificate = encryptStrict, ca }, ""},
		{"strict always verifies", good, own, "", func(c *Config) { c.Encrypt = encryptStrict }, "unknown authority"},
		{"unknown CA", good, own, otherHost, func(*Config) {}, pin},
		{"expired", old, own, "", func(c *Config) { c.Certificate = expiredCA }, "expired"},
		{"wrong name", good, own, "", func(c *Config) { c.Certificate, c.ServerName = ca, "x.test" }, "not x.test"},
		{"pinned", good, own, otherHost, func(c *Config) { c.Fingerprints = []string{otherPin, strings.ToUpper(pin)} }, ""},
		{"not pinned", good, own, "", func(c *Config) { c.Fingerprints = []string{otherPin} }, "not in fingerprints"},
		{"no CA file", good, own, "", func(c *Config) { c.Certificate = ca + "x" }, "read certificate"},
		{"not PEM", good, own, "", func(c *Config) { c.Certificate = c.PasswordFile }, "no certificate in PEM form"},
		{"partner's name", good, partner, otherHost, func(c *Config) { c.Certificate, c.Partner.ServerName = ca, "sql.test" }, ""},
		{"partner pinned", good, partner, otherHost, func(c *Config) { c.Partner.Fingerprints = []string{pin} }, ""},
		{"own name", good, partner, otherHost, func(c *Config) { c.Certificate, c.ServerName = ca, "sql.test" }, "partner.server_name"},
		{"own trust", good, partner, otherHost, func(c *Config) { c.TrustServerCertificate = true }, "partner.trust_server"},
	} {
		cfg := loginConfig(t, own)
		c.change(&cfg)
		err := (&tap{server: c.server, remote: c.remote}).login(t.Context(), cfg, c.address)
		if (err == nil) != (c.refusal == "") || !strings.Contains(Refusal(err), c.refusal) {
			t.Errorf("%s: %v, want the refusal %q", c.what, err, c.refusal)
		}
	}
}

// Older servers sign their own certificate with SHA-1 and a short RSA key.
func TestSHA1Certificate(t *testing.T) {
	t.Parallel()
	key, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), SignatureAlgorithm: x509.SHA1WithRSA}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	server := startServer(t, sqlservertest.Options{
		TLS: &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}},
	})
	if err := (&tap{server: server}).login(t.Context(), loginConfig(t, "a:1"), "a:1"); err != nil {
		t.Error(err)
	}
}

// TestRelayedCertificate: a stock partner on another host is accepted exactly while its agent reports its certificate.
func TestRelayedCertificate(t *testing.T) {
	t.Parallel()
	for _, encrypt := range []string{encryptTrue, encryptDisable} {
		server := startServer(t, sqlservertest.Options{})
		cfg := loginConfig(t, server.Address())
		cfg.Encrypt = encrypt
		log := slog.New(slog.DiscardHandler)
		there, here := NewInstance(cfg, nil, log), NewInstance(loginConfig(t, "here:1"), nil, log)
		defer there.Client.Close()
		defer here.Client.Close()
		report := func() {
			t.Helper()
			if err := there.Client.connector.tryLogin(t.Context()); err != nil {
				t.Fatal(err)
			}
			there.learnCertificate(t.Context())
			here.Compare(engine.Partner{Description: there.Description()})
		}
		expect := func(when string, cfg Config, accepted bool) {
			t.Helper()
			err := (&tap{server: server, remote: otherHost}).login(t.Context(), cfg, "there:1")
			if (err == nil) != accepted || !accepted && !strings.Contains(Refusal(err), "not trusted") {
				t.Errorf("encrypt %s, %s: %v", encrypt, when, err)
			}
		}
		expect("before a report", here.Config, false)
		wire := &tap{server: server, remote: otherHost}
		if err := wire.login(t.Context(), here.Config, "there:1"); !errors.Is(err, ErrNotReported) {
			t.Errorf("before a report: %v", err)
		}
		report()
		if err := wire.login(t.Context(), there.Config, "gate:1"); !errors.Is(err, ErrOwnInstance) || Refusal(err) != "" {
			t.Errorf("through a gate that leads back: %v", err)
		}
		expect("after a report", here.Config, true)
		named := here.Config
		named.Partner.ServerName = "sql.test"
		expect("with a name configured", named, false)
		server.Restart(t)
		expect("after a restart", here.Config, false)
		report()
		expect("after the next report", here.Config, true)
		here.Compare(engine.Partner{})
		expect("with a partner that reports nothing", here.Config, false)
	}
}

// A problem on the agent's side is a refusal only while the server answers; otherwise it would hide a hang or a crash.
func TestRefusalNeedsRunningServer(t *testing.T) {
	t.Parallel()
	for what, change := range map[string]func(*Config){
		"read password_file": func(c *Config) { c.PasswordFile += "x" },
		"18456":              func(c *Config) { c.PasswordFile = tempFile(t, []byte("wrong")) },
		"TLS":                func(c *Config) { c.Encrypt = encryptStrict },
	} {
		server := startServer(t, sqlservertest.Options{NoTLS: true})
		cfg := loginConfig(t, "a:1")
		cfg.Encrypt = encryptDisable
		change(&cfg)
		wire := &tap{server: server}
		if err := wire.login(t.Context(), cfg, "a:1"); !strings.Contains(Refusal(err), what) || ClassOf(err) != ClassLogin {
			t.Errorf("%s: %v, want a refusal", what, err)
		}
		server.Knobs().HangClients(true)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		hung := wire.login(ctx, cfg, "a:1")
		cancel()
		server.Crash()
		for _, err := range []error{hung, wire.login(t.Context(), cfg, "a:1")} {
			if Refusal(err) != "" || ClassOf(err) != ClassUnreachable {
				t.Errorf("%s, without a running server: %v", what, err)
			}
		}
	}
}

func TestWaitingEndsAtRefusal(t *testing.T) {
	t.Parallel()
	refusal := func(number int32) error {
		return newError(t.Context(), "SELECT", connector{}.classifyLoginError(t.Context(), mssql.Error{Number: number}))
	}
	i := &Instance{}
	var polls atomic.Int32
	failing := func(err error, times int32) func(context.Context) (int, error) {
		polls.Store(0)
		return func(context.Context) (int, error) {
			if polls.Add(1) <= times {
				return 0, err
			}
			return 0, nil
		}
	}
	if _, err := Running(t.Context(), i, failing(refusal(18456), 2)); Refusal(err) == "" || polls.Load() != 1 {
		t.Errorf("Running, with a wrong password: %v after %d polls", err, polls.Load())
	}
	if _, err := Running(t.Context(), i, failing(refusal(18401), 2)); err != nil {
		t.Errorf("Running does not wait for a script upgrade: %v", err)
	}
	always := func(int) bool { return true }
	if _, _, err := Until(t.Context(), failing(refusal(18486), 2), time.Hour, always); Refusal(err) == "" {
		t.Errorf("Until, with a locked login: %v", err)
	}
	for number, refused := range map[int32]bool{18401: true, 17809: true, 59999: true, 701: false, 17189: false} {
		if got := Refusal(refusal(number)); (got != "") != refused {
			t.Errorf("error %d at login: refusal %q", number, got)
		}
	}
}

func TestServerSPN(t *testing.T) {
	t.Parallel()
	own, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		address string
		route   route
		partner RemoteConfig
		want    string
	}{
		{"sql2.corp.test:1433", routeRemote, RemoteConfig{}, "MSSQLSvc/sql2.corp.test:1433"},
		{"192.0.2.2:50000", routeRemote, RemoteConfig{ServerName: "sql2.corp.test"}, "MSSQLSvc/sql2.corp.test:50000"},
		{"sql2:1433", routeRemote, RemoteConfig{ServerSPN: "MSSQLSvc/x:LYNC"}, "MSSQLSvc/x:LYNC"},
		{"localhost:1433", routeLoopback, RemoteConfig{}, fmt.Sprintf("MSSQLSvc/%s:1433", own)},
	} {
		cfg := Config{Partner: c.partner}
		params, err := newConnector(cfg, c.address).driverConfig(cfg.tlsPolicyFor(targetPartner, c.route, ""), c.route)
		if err != nil || params.ServerSPN != c.want {
			t.Errorf("%s: %q, %v; want %s", c.address, params.ServerSPN, err, c.want)
		}
	}
}

func TestRedirectIsNotFollowed(t *testing.T) {
	t.Parallel()
	d := &dialed{socket: tapped{}}
	if _, err := d.DialContext(t.Context(), "tcp", "a:1"); err != nil {
		t.Fatal(err)
	}
	if _, err := d.DialContext(t.Context(), "tcp", "b:1"); err == nil {
		t.Error("the driver got a second socket")
	}
}

// The driver's reader can outlive its connection, so a buffer must never reach a second one. The race itself is too
// rare to test.
func TestClosedConnectionKeepsItsBuffer(t *testing.T) {
	address := startServer(t, sqlservertest.Options{}).Address()
	c, seen := newConnector(loginConfig(t, address), address), map[any]bool{}
	for range 20 { // a sync.Pool may drop an item
		session, err := c.Connect(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		field := reflect.ValueOf(session.(*conn).Conn)
		for _, name := range []string{"sess", "buf", "rbuf"} {
			field = field.Elem().FieldByName(name)
		}
		if err := session.Close(); err != nil || seen[field.UnsafePointer()] {
			t.Fatalf("the buffer of a closed connection was reused, or: %v", err)
		}
		seen[field.UnsafePointer()] = true
		if _, err := session.(*conn).raw.Write(nil); !errors.Is(err, net.ErrClosed) {
			t.Fatalf("the socket is open: %v", err)
		}
	}
}
