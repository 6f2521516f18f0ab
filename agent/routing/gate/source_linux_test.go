package gate

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/witnessd/witnessd/agent/lease"
)

// addressedConn is a connection that has only its two addresses.
type addressedConn struct {
	net.Conn
	local, remote string
}

func (c addressedConn) LocalAddr() net.Addr  { return tcpAddr(c.local) }
func (c addressedConn) RemoteAddr() net.Addr { return tcpAddr(c.remote) }

func tcpAddr(ip string) net.Addr { return &net.TCPAddr{IP: net.ParseIP(ip), Port: 6432} }

// findHostAddress returns an IPv4 address of this machine other than loopback, or "".
func findHostAddress(t *testing.T) string {
	t.Helper()
	all, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range all {
		if ip := netip.MustParsePrefix(a.String()).Addr(); ip.Is4() && ip.IsGlobalUnicast() {
			return ip.String()
		}
	}
	return ""
}

// TestRemoteClientNeverComesFromLoopback connects to a database on loopback, which would trust such a source.
func TestRemoteClientNeverComesFromLoopback(t *testing.T) {
	const remote, notHere, refused = "192.0.2.7", "192.0.2.1", ""
	type testCase struct{ name, client, reached, advertised, want string }
	cases := []testCase{
		{"a local client", "127.0.0.1", "127.0.0.1", notHere, "127.0.0.1"},
		{"only loopback addresses", remote, "127.0.0.1", "127.0.1.1", refused},
		{"only another family", "2001:db8::7", "2001:db8::1", "2001:db8::1", refused},
	}
	if own := findHostAddress(t); own != "" {
		cases = append(cases,
			testCase{"the advertised address", remote, notHere, own, own},
			testCase{"a name that resolves to loopback", remote, own, "127.0.1.1", own},
			testCase{"the address of a NAT", remote, own, notHere, own},
		)
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			database, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer database.Close()
			g := New(Options{
				Database:      database.Addr().String(),
				HostAddresses: func() []netip.Addr { return []netip.Addr{netip.MustParseAddr(c.advertised)} },
			})
			got := refused
			conn, err := g.dialDatabase(t.Context(), pendingClient{conn: addressedConn{local: c.reached, remote: c.client}})
			if err == nil {
				defer conn.Close()
				got = ipOf(conn.LocalAddr()).String()
			}
			if got != c.want {
				t.Errorf("the database sees %q (%v), want %q", got, err, c.want)
			}
		})
	}
}

// A client that would borrow a login is refused at once, and the database sees no connection.
func TestLentLoginIsRefused(t *testing.T) {
	const remote, partner = "203.0.113.7", "203.0.113.2"
	database, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.ParseIP(cmp.Or(findHostAddress(t), "127.0.0.1"))})
	if err != nil {
		t.Fatal(err)
	}
	defer database.Close()
	own := ipOf(database.Addr())
	if own.IsLoopback() {
		return // Without another address, no remote client is ever connected.
	}
	for _, c := range []struct{ peer, named, want string }{
		{remote, remote, remote}, {partner, remote, remote}, {partner, "127.0.0.1", partner},
		{partner, own.String(), partner},
	} {
		var source, client netip.Addr
		g := New(Options{
			Database: database.Addr().String(), Wait: time.Minute, HostAddresses: func() []netip.Addr { return nil },
			CheckSource: func(_ context.Context, from, of netip.Addr) error {
				source, client = from, of
				return ErrLendsLogin
			},
			Clock: func() lease.Instant { return 0 },
		})
		g.Route(Route{Local: true, Endless: true})
		_, reason := g.connectClient(t.Context(), pendingClient{
			conn: addressedConn{local: own.String(), remote: c.peer}, client: tcpAddr(c.named),
		})
		if reason != refusedLogin || source != own || client.String() != c.want {
			t.Errorf("%+v: refused for %q, after a check of %s for %s", c, reason, source, client)
		}
	}
	if err := database.SetDeadline(time.Now().Add(10 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	if conn, err := database.Accept(); err == nil {
		_ = conn.Close()
		t.Error("the gate has connected to the database")
	}
}

func TestPartnersLoopbackIsNotNamedToDatabase(t *testing.T) {
	const partner = "192.0.2.2"
	g := New(Options{ProxyProtocol: true})
	preamble, err := g.buildPreamble(pendingClient{
		conn: addressedConn{local: "192.0.2.1", remote: partner}, client: tcpAddr("127.0.0.1"), to: tcpAddr("127.0.0.1"),
		fromGate: true,
	}, newActiveRoute(Route{Local: true}))
	if err != nil {
		t.Fatal(err)
	}
	header, err := proxyproto.Read(bufio.NewReader(bytes.NewReader(preamble)))
	if err != nil || ipOf(header.SourceAddr).String() != partner {
		t.Errorf("the header is %+v (%v), want the source %s", header, err, partner)
	}
}
