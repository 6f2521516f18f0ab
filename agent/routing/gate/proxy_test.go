package gate

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"
)

// TestProxyProtocol: the database receives the client's address, directly or through the partner's gate.
func TestProxyProtocol(t *testing.T) {
	forEachCarrier(t, func(t *testing.T, plain bool) {
		for _, host := range []string{"127.0.0.1", "::1"} {
			for _, active := range []string{"local", "partner"} {
				t.Run(host+" "+active, func(t *testing.T) {
					proxied := func(o *Options) { o.ProxyProtocol = true }
					front, primary := newHouseOn(t, host, plain, nil), newHouseOn(t, host, plain, proxied)
					arrivals := primary.db.acceptedConns()
					primary.routeLocal(time.Minute)
					front.routeToPartner(primary)
					if active == "local" {
						front = primary
					}
					c := front.dial()
					if _, err := io.WriteString(c, "hello"); err != nil {
						t.Fatal(err)
					}
					server := nextConn(t, arrivals)
					r := bufio.NewReader(server)
					header, err := proxyproto.Read(r)
					if err != nil {
						t.Fatal(err)
					}
					if header.SourceAddr.String() != c.LocalAddr().String() ||
						header.DestinationAddr.String() != c.RemoteAddr().String() {
						t.Errorf("from %v to %v, want %v to %v", header.SourceAddr, header.DestinationAddr,
							c.LocalAddr(), c.RemoteAddr())
					}
					if tlvs, err := header.TLVs(); err != nil || len(tlvs) > 0 {
						t.Errorf("the database received %v, %v", tlvs, err)
					}
					got := make([]byte, 5)
					if _, err := io.ReadFull(r, got); err != nil || string(got) != "hello" {
						t.Errorf("after the header: %q, %v", got, err)
					}
				})
			}
		}
	})
}

// The allow list applies to the client's address, not to that of the partner's gate.
func TestAllowByGate(t *testing.T) {
	tests := []struct {
		allow string
		ok    bool
	}{{"127.0.0.1/32", true}, {gateHost + "/32", false}}
	for _, tt := range tests {
		front := newHouse(t, false, nil)
		primary := newHouse(t, false, func(o *Options) { o.Allow = []netip.Prefix{netip.MustParsePrefix(tt.allow)} })
		primary.routeLocal(time.Minute)
		front.routeToPartner(primary)
		if tt.ok {
			roundTrip(t, front.dial(), "hello")
		} else {
			mustRefuse(t, front.address)
		}
	}
}

// TestNoLoop: both gates believe that the other's host is primary.
func TestNoLoop(t *testing.T) {
	forEachCarrier(t, func(t *testing.T, plain bool) {
		brief := func(o *Options) { o.Wait = 300 * time.Millisecond }
		a, b := newHouse(t, plain, brief), newHouse(t, plain, brief)
		a.routeToPartner(b)
		b.routeToPartner(a)
		began := time.Now()
		if err := mustEnd(t, a.dial()); err == nil {
			t.Error("it ends without an error")
		}
		if took := time.Since(began); took > waitTimeout/2 {
			t.Errorf("ended after %v", took)
		}
		accepted := func(h *testGate) float64 { return counterValue(t, h.m.accepted) }
		if accepted(a) != 1 || accepted(b) != 1 {
			t.Errorf("the gates accepted %v and %v connections, want one each", accepted(a), accepted(b))
		}
		// A forwarded connection is served as soon as the receiving gate has a lease.
		a, b = newHouse(t, plain, nil), newHouse(t, plain, nil)
		a.routeToPartner(b)
		b.routeToPartner(a)
		c := a.dial()
		eventually(t, "it waits at the other gate", func() bool { return b.Stats().Waiting == 1 })
		b.routeLocal(time.Minute)
		roundTrip(t, c, "hello")
	})
}

// gateHello returns the header that a gate sends first.
func gateHello(t testing.TB, greet string, command proxyproto.ProtocolVersionAndCommand) []byte {
	t.Helper()
	client := &net.TCPAddr{IP: net.ParseIP("10.1.2.3"), Port: 4000}
	h := proxyproto.HeaderProxyFromAddrs(2, client, &net.TCPAddr{IP: net.ParseIP("10.1.2.4"), Port: 5432})
	h.Command = command
	if greet != "" {
		if err := h.SetTLVs([]proxyproto.TLV{{Type: gateTLV, Value: []byte(greet)}}); err != nil {
			t.Fatal(err)
		}
	}
	b, err := h.Format()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestHeaderDetection checks which first bytes reach the database, from the partner's host and from others.
func TestHeaderDetection(t *testing.T) {
	const sslRequest = "\x00\x00\x00\x08\x04\xd2\x16\x2f"
	gateHeader := string(gateHello(t, gateGreet+"x", proxyproto.PROXY))
	otherSays := string(gateHello(t, "", proxyproto.PROXY))
	tests := []struct {
		name  string
		gates bool // it comes from the partner's host
		parts []string
		want  string
	}{
		{"the gate", true, []string{gateHeader, "hello"}, "hello"},
		{"the gate, in one packet with the client", true, []string{gateHeader + "hello"}, "hello"},
		{"the gate, in pieces", true, []string{gateHeader[:5], gateHeader[5:14], gateHeader[14:30], gateHeader[30:], "hello"}, "hello"},
		{"another proxy's header", true, []string{otherSays, "hello"}, otherSays + "hello"},
		{"a gate header of another version", true, []string{string(gateHello(t, "witness-gate 2 x", proxyproto.PROXY))},
			string(gateHello(t, "witness-gate 2 x", proxyproto.PROXY))},
		{"a header of version 1", true, []string{"PROXY TCP4 1.2.3.4 1.2.3.5 1 2\r\n"}, "PROXY TCP4 1.2.3.4 1.2.3.5 1 2\r\n"},
		{"a client that waits for an answer", true, []string{sslRequest}, sslRequest},
		{"only a prefix", true, []string{gateHeader[:5]}, gateHeader[:5]},
		{"a header with an end only", true, []string{gateHeader[:13]}, gateHeader[:13]},
		{"a long header", true, []string{otherSays[:14] + "\xff\xff" + strings.Repeat("x", 3000)},
			otherSays[:14] + "\xff\xff" + strings.Repeat("x", 3000)},
		{"a gate's header from elsewhere", false, []string{gateHeader, "hello"}, gateHeader + "hello"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			h := newHouse(t, false, nil)
			arrivals := h.db.acceptedConns()
			h.routeLocal(time.Minute)
			from := h.dial
			if tt.gates {
				from = func() *net.TCPConn { return dialFromGateHost(t, h.address) }
			}
			c := from()
			for i, part := range tt.parts {
				if i > 0 {
					time.Sleep(5 * time.Millisecond)
				}
				if _, err := io.WriteString(c, part); err != nil {
					t.Fatal(err)
				}
			}
			server := nextConn(t, arrivals)
			got := make([]byte, len(tt.want))
			if _, err := io.ReadFull(server, got); err != nil || string(got) != tt.want {
				t.Errorf("the database got %.60q, %v; want %.60q", got, err, tt.want)
			}
			_ = c.CloseWrite()
			if rest, err := io.ReadAll(server); err != nil || len(rest) > 0 {
				t.Errorf("and then %q, %v", rest, err)
			}
		})
	}
}

// TestHeaderDetectionDoesNotWait: a complete header, or bytes that cannot be one, need no timeout.
func TestHeaderDetectionDoesNotWait(t *testing.T) {
	const sslRequest = "\x00\x00\x00\x08\x04\xd2\x16\x2f"
	gateHeader := string(gateHello(t, gateGreet+"x", proxyproto.PROXY))
	for _, parts := range [][]string{
		{sslRequest}, {gateHeader}, {gateHeader[:5], gateHeader[5:14], gateHeader[14:30], gateHeader[30:]},
	} {
		ours, theirs := net.Pipe()
		go func() {
			for _, p := range parts {
				_, _ = io.WriteString(theirs, p)
			}
		}()
		n := pendingClient{conn: noDeadlineConn{ours}}
		if err := n.readGateHeader(); err != nil || n.fromGate == (parts[0] == sslRequest) {
			t.Errorf("%q: a gate: %t, %v", parts, n.fromGate, err)
		}
		_ = ours.Close()
	}
}

// noDeadlineConn ignores deadlines.
type noDeadlineConn struct{ net.Conn }

func (noDeadlineConn) SetReadDeadline(time.Time) error { return nil }

func dialFromGateHost(t *testing.T, address string) *net.TCPConn {
	t.Helper()
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(gateHost)}}
	c, err := d.DialContext(t.Context(), "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c.(*net.TCPConn)
}

// With a protocol in which the server sends first, a client on the partner's host sends nothing.
func TestSilentClient(t *testing.T) {
	t.Parallel()
	h := newHouse(t, false, nil)
	h.db.setHandler(func(c net.Conn) { _, _ = io.WriteString(c, "welcome") })
	h.routeLocal(time.Minute)
	c := dialFromGateHost(t, h.address)
	got := make([]byte, 7)
	_ = c.SetReadDeadline(time.Now().Add(waitTimeout))
	if _, err := io.ReadFull(c, got); err != nil {
		t.Fatal(err)
	}
}

// TestGateWithoutClient: a gate header without a client address is refused, regardless of the allow list.
func TestGateWithoutClient(t *testing.T) {
	h := newHouse(t, false, nil)
	h.routeLocal(time.Minute)
	c := dialFromGateHost(t, h.address)
	if _, err := c.Write(gateHello(t, gateGreet+"x", proxyproto.LOCAL)); err != nil {
		t.Fatal(err)
	}
	mustReset(t, c)
	if n := countRefusals(h, refusedHeader); n != 1 {
		t.Errorf("refused %d", n)
	}
}

// Any input from the partner's host that is not a gate header must be preserved byte for byte as client data.
func FuzzGateHeader(f *testing.F) {
	f.Add(gateHello(f, gateGreet+"x", proxyproto.PROXY))
	f.Add(gateHello(f, "", proxyproto.PROXY))
	f.Add(gateHello(f, gateGreet+"x", proxyproto.LOCAL))
	f.Add([]byte("PROXY TCP4 1.2.3.4 1.2.3.5 1 2\r\n"))
	f.Add([]byte("\x00\x00\x00\x08\x04\xd2\x16\x2f"))
	f.Fuzz(func(t *testing.T, input []byte) {
		ours, theirs := net.Pipe()
		go func() {
			_, _ = theirs.Write(input)
			_ = theirs.Close()
		}()
		n := pendingClient{conn: ours}
		err := n.readGateHeader()
		rest, _ := io.ReadAll(ours)
		_ = ours.Close()
		got := append(bytes.Clone(n.first), rest...)
		switch {
		case err != nil:
			if !bytes.HasPrefix(input, proxyproto.SIGV2) {
				t.Errorf("%q: %v", input, err)
			}
		case n.fromGate:
			if !bytes.HasSuffix(input, got) || !bytes.Contains(input[:len(input)-len(got)], []byte(gateGreet)) {
				t.Errorf("%q: parsed as a gate header, with %q left", input, got)
			}
		case !bytes.Equal(got, input):
			t.Errorf("%q became %q", input, got)
		}
	})
}
