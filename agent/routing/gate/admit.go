package gate

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// pendingClient is a client that has no connection to a database yet.
type pendingClient struct {
	conn     net.Conn
	client   net.Addr // the peer, or the client named by the partner's gate
	to       net.Addr // where the client connected to
	fromGate bool     // the peer is the partner's gate
	first    []byte   // client bytes read while looking for a header
}

// Reasons for refusals, as used in metrics and logs.
const (
	refusedFull    = "full"
	refusedAddress = "address"
	refusedHeader  = "header"
	refusedLogin   = "login"    // see ErrLendsLogin
	refusedNoRoute = "no_route" // no primary within Options.Wait
	clientGone     = "gone"     // the client disconnected while waiting
)

// The timeout of a connection attempt, and the exponential backoff between attempts. A database briefly refuses
// connections during promotion, and its backlog may be full.
const (
	dialTimeout  = 2 * time.Second
	minDialDelay = 5 * time.Millisecond
	maxDialDelay = 250 * time.Millisecond
)

// admitClient identifies, routes and connects a new client, and hands it to a carrier. It runs on its own
// goroutine.
func (g *Gate) admitClient(ctx context.Context, c net.Conn) {
	g.waiting.Add(1)
	defer g.waiting.Add(-1)
	came := g.o.Clock()
	n, reason := g.identifyClient(c)
	if reason == "" {
		var p *relay
		if p, reason = g.connectClient(ctx, n); reason == "" {
			g.m.wait.Observe(g.o.Clock().Sub(came).Seconds())
			g.startRelay(p)
			return
		}
	}
	g.clients.Add(-1)
	g.m.refused.WithLabelValues(reason).Inc()
	if reason != clientGone && ctx.Err() == nil {
		g.warnLimited(ctx, reason, "the gate refused a client", "client", c.RemoteAddr(), "reason", reason)
	}
	resetConn(c)
}

// identifyClient determines the client's address and checks it against Options.Allow.
func (g *Gate) identifyClient(c net.Conn) (n pendingClient, refused string) {
	tuneTCP(c, defaultKeepAlive())
	n = pendingClient{conn: c, client: c.RemoteAddr(), to: c.LocalAddr()}
	if g.isPartner(ipOf(n.client)) {
		if err := n.readGateHeader(); err != nil {
			return n, refusedHeader
		}
	}
	if n.fromGate {
		tuneTCP(c, partnerKeepAlive())
	}
	if len(g.o.Allow) == 0 {
		return n, ""
	}
	ip := ipOf(n.client)
	for _, network := range g.o.Allow {
		if network.Contains(ip) {
			return n, ""
		}
	}
	return n, refusedAddress
}

// ipOf returns the unmapped IP address of a TCP peer, or the zero address for any other peer.
func ipOf(a net.Addr) netip.Addr {
	tcp, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.Addr{}
	}
	ip, _ := netip.AddrFromSlice(tcp.IP)
	return ip.Unmap()
}

// connectClient waits for a primary and connects the client to it.
func (g *Gate) connectClient(ctx context.Context, n pendingClient) (p *relay, refused string) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := time.NewTimer(g.o.Wait)
	defer timeout.Stop()
	attend := disconnectWatcher{conn: n.conn, left: func() { cancel(errClientGone) }}
	defer attend.stop()
	pause := minDialDelay
	for tries := 0; ; tries++ {
		w, changed := g.currentRoute(n.fromGate)
		var again <-chan time.Time
		if w != nil {
			p, err := g.dial(ctx, n, w)
			if err == nil {
				return p, ""
			}
			if errors.Is(err, ErrLendsLogin) {
				return nil, refusedLogin
			}
			again = time.After(pause)
			pause = min(2*pause, maxDialDelay)
		}
		attend.watch()
		select {
		case <-again:
		case <-changed:
			pause = minDialDelay
		case <-timeout.C:
			return nil, refusedNoRoute
		case <-ctx.Done():
			if errors.Is(context.Cause(ctx), errClientGone) {
				return nil, clientGone
			}
			return nil, refusedNoRoute
		}
	}
}

// errClientGone cancels the work for a client that has disconnected.
var errClientGone = errors.New("the client disconnected")

// dial makes one connection attempt, which is canceled if the route ends.
func (g *Gate) dial(ctx context.Context, n pendingClient, w *activeRoute) (*relay, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	go func() {
		select {
		case <-w.done:
			cancel()
		case <-ctx.Done():
		}
	}()
	first, err := g.buildPreamble(n, w)
	if err != nil {
		return nil, err
	}
	var server net.Conn
	address := g.o.Database
	if w.local {
		server, err = g.dialDatabase(ctx, n)
	} else {
		address = w.partner
		server, err = g.o.Dial(ctx, address)
	}
	if errors.Is(err, ErrLendsLogin) {
		return nil, err
	}
	if err != nil {
		if ctx.Err() == nil || errors.Is(ctx.Err(), context.DeadlineExceeded) {
			g.m.dialErrors.WithLabelValues(w.metricLabel()).Inc()
			g.warnLimited(ctx, "dial", "the gate cannot connect a client; retrying until its wait times out",
				"to", address, "error", err)
		}
		return nil, err
	}
	if w.local {
		tuneTCP(server, defaultKeepAlive())
	} else {
		tuneTCP(server, partnerKeepAlive())
		tunePartner(server)
	}
	seenAs := server.LocalAddr()
	if g.o.ProxyProtocol {
		seenAs, _ = n.addressesForDatabase()
	}
	tcp, _ := seenAs.(*net.TCPAddr)
	return &relay{route: w, client: n.conn, server: server, seenAs: tcp.AddrPort(), first: first}, nil
}

// dialTCP is the default dialer.
func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return resolver.FromContext(ctx).Dial(ctx, new(net.Dialer).DialContext, "tcp", address)
}

// defaultKeepAlive detects a dead peer after a minute.
func defaultKeepAlive() net.KeepAliveConfig {
	return net.KeepAliveConfig{Enable: true, Idle: 30 * time.Second, Interval: 10 * time.Second, Count: 3}
}

// partnerKeepAlive detects a cut between two gates after 10 s, unless data is in flight. A client that waits for a
// result cannot, because the first gate answers its keepalives. The primary's gate has no user timeout, which would
// cut a slow reader.
func partnerKeepAlive() net.KeepAliveConfig {
	return net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: time.Second, Count: 5}
}

func tuneTCP(c net.Conn, keepAlive net.KeepAliveConfig) {
	if tcp, ok := c.(*net.TCPConn); ok {
		_ = tcp.SetNoDelay(true)
		_ = tcp.SetKeepAliveConfig(keepAlive)
	}
}

// disconnectWatcher detects a client that disconnects while waiting for a primary.
type disconnectWatcher struct {
	conn  net.Conn
	left  func()
	ended chan struct{}
}

// watch starts watching, once. A half-close also counts as a disconnect, because the two are indistinguishable
// until there is a response to send.
func (a *disconnectWatcher) watch() {
	if a.ended != nil {
		return
	}
	a.ended = make(chan struct{})
	go func() {
		defer close(a.ended)
		if awaitDisconnect(a.conn) {
			a.left()
		}
	}()
}

// stop stops watching and leaves the connection unchanged.
func (a *disconnectWatcher) stop() {
	if a.ended == nil {
		return
	}
	_ = a.conn.SetReadDeadline(longAgo())
	<-a.ended
	_ = a.conn.SetReadDeadline(time.Time{})
}

// longAgo returns a deadline that interrupts blocked reads.
func longAgo() time.Time { return time.Unix(1, 0) }
