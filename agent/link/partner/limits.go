package partner

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/connlimit"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// A primary's lease may depend on this server, so other hosts must not exhaust it. Any host certificate can open
// a connection, but only a host that shares a pair with this one can open a link.
const (
	// maxLinksPerPartner allows for one live link, plus dead ones that keepalive has not yet closed.
	maxLinksPerPartner = 8
	// requestsPerSecond limits each partner. The shortest heartbeat interval is 50 ms, and changes add requests.
	requestsPerSecond = 50
	// requestBurst allows many pairs to fail over at once.
	requestBurst = 200
)

// Reasons for rejecting a caller; see also package admission.
const (
	TurnedStranger = "stranger" // it shares no pair with this host
	TurnedLinks    = "links"    // it has too many open links
	TurnedRequests = "requests" // it exceeded the rate limit and is throttled
)

// TurnedAway lists all reasons.
func TurnedAway() []string {
	return []string{
		connlimit.Handshakes, connlimit.Connections, connlimit.FailedHandshake, connlimit.Pings, connlimit.Calls,
		connlimit.Message, TurnedStranger, TurnedLinks, TurnedRequests,
	}
}

// wrapListener adds TLS and admission control. The limits far exceed what one host's partners need. Links are
// limited separately.
func (p *Partners) wrapListener(l net.Listener) (net.Listener, credentials.TransportCredentials) {
	l = withUserTimeout(l)
	if p.options.Identity == nil {
		return l, insecure.NewCredentials()
	}
	return connlimit.Listen(l, connlimit.Options{
		Identity: p.options.Identity, Accept: identity.Only(identity.Host), Protocols: []string{identity.HTTP2},
		Turned: p.options.OnTurnedAway, Log: p.options.Logger,
		Limits: connlimit.Limits{
			Shake: transport.OpenTimeout, Chance: 100 * time.Millisecond, ShakesOfOne: 32, Shakes: 512,
			OpenOf: func(identity.Identity) int { return 16 },
		},
	}), connlimit.ServerCredentials()
}

// inboundPeer holds the limits of a partner that connects to this host. With --insecure all callers share one,
// and only links are counted.
type inboundPeer struct {
	name   string // in the certificate
	proved bool

	watches atomic.Int32 // open calls of WatchClients

	// Guarded by Partners.mu.
	links int
	left  float64 // tokens in the rate limiter's bucket
	at    time.Time
}

// admitLink authorizes and counts a link. On success, the caller must call releaseLink.
func (p *Partners) admitLink(ctx context.Context) (*inboundPeer, error) {
	who, proved := identity.PeerOf(ctx)
	g := &inboundPeer{name: who.Name, proved: proved, left: requestBurst, at: clock.Now()}
	limit := maxLinksPerPartner
	if !proved {
		limit = transport.MaxLinks
	}
	if err := p.checkPartner(g); err != nil {
		return nil, err
	}
	if g = p.acquireLink(g, limit); g == nil {
		p.options.OnTurnedAway(TurnedLinks)
		return nil, transport.NewRefusal(codes.ResourceExhausted, reasonTooManyLinks,
			"connection limit reached: %d links are open", limit)
	}
	return g, nil
}

// acquireLink counts a link against the existing peer of that name, or else g. It returns nil at the limit.
func (p *Partners) acquireLink(g *inboundPeer, limit int) *inboundPeer {
	p.mu.Lock()
	defer p.mu.Unlock()
	if known := p.inbound[g.name]; known != nil {
		g = known
	}
	if g.links >= limit {
		return nil
	}
	g.links++
	p.inbound[g.name] = g
	return g
}

func (p *Partners) releaseLink(g *inboundPeer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	g.links--
}

// checkPartner rejects a host that shares no known pair with this one. That may change soon, so the error is
// retryable.
func (p *Partners) checkPartner(g *inboundPeer) error {
	p.mu.Lock()
	_, expected := p.peers[g.name]
	p.mu.Unlock()
	if expected || !g.proved {
		return nil
	}
	p.options.OnTurnedAway(TurnedStranger)
	return transport.NewRefusal(codes.Unavailable, transport.ReasonNotPartner,
		"host %s knows of no pair that it shares with host %s",
		p.options.Host, g.name)
}

// countRequest counts a request and returns how long the next must wait.
func (p *Partners) countRequest(g *inboundPeer) time.Duration {
	if !g.proved {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	at := clock.Now()
	g.left = min(requestBurst, g.left+requestsPerSecond*at.Sub(g.at).Seconds()) - 1
	g.at = at
	if g.left >= 0 {
		return 0
	}
	return time.Duration(-g.left / requestsPerSecond * float64(time.Second))
}
