package gate

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// clockFrom returns a clock that behaves like the boot-time clock without suspend.
func clockFrom(base time.Time) func() lease.Instant {
	return func() lease.Instant { return lease.Instant(time.Since(base)) + lease.Instant(time.Hour) }
}

// waitTimeout bounds the wait for expected events, even on a busy machine.
const waitTimeout = time.Minute

// testGate is a gate that serves on loopback, and its database.
type testGate struct {
	*Gate
	t       *testing.T
	address string
	db      *database
	clock   func() lease.Instant
	stop    func()
}

// carrierMode selects the carrier for a test.
type carrierMode struct {
	name  string
	plain bool
}

func carrierModes() []carrierMode { return []carrierMode{{"fast", false}, {"plain", true}} }

// forEachCarrier runs a test with the system's carriers and with the copyCarrier.
func forEachCarrier(t *testing.T, f func(t *testing.T, plain bool)) {
	for _, c := range carrierModes() {
		t.Run(c.name, func(t *testing.T) { f(t, c.plain) })
	}
}

// opaque hides that a connection is TCP, so that only the copyCarrier accepts it.
type opaque struct{ net.Conn }

func (o opaque) CloseWrite() error { return o.Conn.(*net.TCPConn).CloseWrite() }

func newHouse(t *testing.T, plain bool, change func(*Options)) *testGate {
	t.Helper()
	return newHouseOn(t, "127.0.0.1", plain, change)
}

func newHouseOn(t *testing.T, host string, plain bool, change func(*Options)) *testGate {
	t.Helper()
	h := &testGate{t: t, db: newDatabase(t, host), clock: clockFrom(time.Now())}
	o := Options{
		Instance: t.Name(), Wait: waitTimeout, Database: h.db.address, Clock: h.clock,
		Logger: slog.New(slog.NewTextHandler(tester{t}, nil)),
	}
	o.Dial = dialAsGate(plain)
	if change != nil {
		change(&o)
	}
	h.Gate = New(o)
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		t.Fatal(err)
	}
	h.address = l.Addr().String()
	ctx, cancel := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() { served <- h.Serve(ctx, l) }()
	h.stop = sync.OnceFunc(func() {
		cancel()
		select {
		case err := <-served:
			if err != nil {
				t.Errorf("serve: %v", err)
			}
		case <-time.After(waitTimeout):
			t.Error("the gate does not stop")
		}
		if s := h.Stats(); s.Waiting+s.Local+s.Partner != 0 {
			t.Errorf("after stopping: %+v", s)
		}
	})
	t.Cleanup(h.stop)
	return h
}

type tester struct{ t *testing.T }

func (w tester) Write(b []byte) (int, error) {
	w.t.Log(strings.TrimSpace(string(b)))
	return len(b), nil
}

// routeLocal gives the gate a lease for a while.
func (h *testGate) routeLocal(d time.Duration) {
	h.Route(Route{Local: true, Until: h.clock().Add(d), PartnerHosts: loopbackAddrs()})
}

func (h *testGate) routeToPartner(partner *testGate) {
	h.Route(Route{Partner: partner.address, PartnerHosts: loopbackAddrs()})
}

// gateHost is the source address of gates, which distinguishes them from clients. IPv6 has no second loopback
// address.
const gateHost = "127.0.0.2"

func loopbackAddrs() []netip.Addr {
	return []netip.Addr{netip.MustParseAddr(gateHost), netip.MustParseAddr("::1")}
}

func dialAsGate(plain bool) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) {
		var d net.Dialer
		if strings.HasPrefix(address, "127.") {
			d.LocalAddr = &net.TCPAddr{IP: net.ParseIP(gateHost)}
		}
		c, err := d.DialContext(ctx, "tcp", address)
		if err != nil || !plain {
			return c, err
		}
		return opaque{c}, nil
	}
}

// dial connects a client to the gate.
func (h *testGate) dial() *net.TCPConn {
	h.t.Helper()
	return dial(h.t, h.address)
}

func dial(t testing.TB, address string) *net.TCPConn {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c.(*net.TCPConn)
}

// roundTrip sends a message and expects its echo.
func roundTrip(t testing.TB, c net.Conn, word string) {
	t.Helper()
	if err := tryAsk(c, word); err != nil {
		t.Fatalf("round trip of %q: %v", word, err)
	}
}

func tryAsk(c net.Conn, word string) error {
	if _, err := io.WriteString(c, word); err != nil {
		return err
	}
	got := make([]byte, len(word))
	_ = c.SetReadDeadline(time.Now().Add(waitTimeout))
	if _, err := io.ReadFull(c, got); err != nil {
		return err
	}
	if string(got) != word {
		return errors.New("got " + string(got))
	}
	return nil
}

// mustEnd waits until the connection is closed and returns the error.
func mustEnd(t testing.TB, c net.Conn) error {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(waitTimeout))
	_, err := io.Copy(io.Discard, c)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the connection is still open")
	}
	return err
}

// mustReset waits for a reset.
func mustReset(t testing.TB, c net.Conn) {
	t.Helper()
	if err := mustEnd(t, c); !errors.Is(err, syscall.ECONNRESET) {
		t.Fatalf("the connection ended with %v, want a reset", err)
	}
}

// mustRefuse connects and expects a reset, which may arrive during the dial.
func mustRefuse(t testing.TB, address string) {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err == nil {
		defer c.Close()
		mustReset(t, c)
	} else if !errors.Is(err, syscall.ECONNRESET) {
		t.Fatal(err)
	}
}

func eventually(t testing.TB, what string, f func() bool) {
	t.Helper()
	for end := time.Now().Add(waitTimeout); !f(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// database is a server that passes each connection to the test's handler, or echoes if there is none.
type database struct {
	address string
	t       testing.TB
	listen  net.Listener

	mu    sync.Mutex
	serve func(net.Conn)
	conns []net.Conn
}

func newDatabase(t testing.TB, host string) *database {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		t.Fatal(err)
	}
	d := &database{t: t, address: l.Addr().String(), listen: l}
	d.setHandler(func(c net.Conn) {
		defer c.Close()
		_, _ = io.Copy(c, c)
	})
	go d.acceptLoop(l)
	t.Cleanup(d.close)
	return d
}

func (d *database) setHandler(f func(net.Conn)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.serve = f
}

func (d *database) acceptLoop(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		d.mu.Lock()
		d.conns = append(d.conns, c)
		serve := d.serve
		d.mu.Unlock()
		go serve(c)
	}
}

// connCount returns the number of accepted connections.
func (d *database) connCount() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.conns)
}

func (d *database) close() {
	_ = d.listen.Close()
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range d.conns {
		_ = c.Close()
	}
}

// acceptedConns makes the database hand its connections to the test.
func (d *database) acceptedConns() <-chan *net.TCPConn {
	ch := make(chan *net.TCPConn, 10000)
	d.setHandler(func(c net.Conn) { ch <- c.(*net.TCPConn) })
	return ch
}

func nextConn(t testing.TB, ch <-chan *net.TCPConn) *net.TCPConn {
	t.Helper()
	select {
	case c := <-ch:
		return c
	case <-time.After(waitTimeout):
		t.Fatal("the database received no connection")
		return nil
	}
}
