package link

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/witnessd/witnessd/internal/admission"
	"github.com/witnessd/witnessd/proto/identity"
)

// A primary may live on what its partner hears here, so nobody else may take up room: every host of the witness has a
// certificate that opens a connection, and only those that share a pair with this one open a link.
const (
	// linksOfOne is how many links one partner may have. It keeps one; after cuts there are dead ones beside it, until
	// their keepalive has run out.
	linksOfOne = 8
	// requestsPerSecond of one partner are answered: the shortest heartbeat is 50 ms, and its news come in between.
	requestsPerSecond = 50
	// requestsAtOnce may come before that counts: many pairs may fail over at one instant.
	requestsAtOnce = 200
)

// Why a partner, or who said to be one, was turned away; see also package admission.
const (
	TurnedStranger = "stranger" // it shares no pair with this host
	TurnedLinks    = "links"    // it has too many open
	TurnedRequests = "requests" // it asks too often, and has to wait
)

// TurnedAway lists all reasons.
func TurnedAway() []string {
	return []string{
		admission.Handshakes, admission.Connections, admission.FailedHandshake, admission.Pings, admission.Calls,
		admission.Message, TurnedStranger, TurnedLinks, TurnedRequests,
	}
}

// door lets connections of hosts in. The limits are far above what the partners of one host need; links are counted
// apart.
func (p *Partners) door(l net.Listener) (net.Listener, credentials.TransportCredentials) {
	l = withUserTimeout(l)
	if p.options.Identity == nil {
		return l, insecure.NewCredentials()
	}
	return admission.Listen(l, admission.Options{
		Identity: p.options.Identity, Accept: identity.Only(identity.Host), Protocols: []string{identity.HTTP2},
		Turned: p.options.OnTurnedAway, Log: p.options.Logger,
		Limits: admission.Limits{
			Shake: openTimeout, Chance: 100 * time.Millisecond, ShakesOfOne: 32, Shakes: 512,
			OpenOf: func(identity.Identity) int { return 16 },
		},
	}), admission.Inside()
}

// guest is a partner whose links end here. Where nobody proves a name (--insecure) all are one guest, of which only the
// links are counted.
type guest struct {
	name   string // in the certificate
	proved bool

	// Guarded by Partners.mu.
	links int
	left  float64 // requests that may come at once
	at    time.Time
}

// admit lets a link in, or says why not. The guest is to leave when the link has ended.
func (p *Partners) admit(ctx context.Context) (*guest, error) {
	who, proved := identity.PeerOf(ctx)
	g, limit := &guest{name: who.Name, proved: proved, left: requestsAtOnce, at: now()}, linksOfOne
	if !proved {
		limit = maxLinks
	}
	if err := p.expects(g); err != nil {
		return nil, err
	}
	if g = p.enter(g, limit); g == nil {
		p.options.OnTurnedAway(TurnedLinks)
		return nil, refusal(codes.ResourceExhausted, reasonTooManyLinks, "%d links are open here, no more are taken", limit)
	}
	return g, nil
}

// enter counts a link in, for the guest that is known by that name already, if there is one. Nil: it has too many.
func (p *Partners) enter(g *guest, limit int) *guest {
	p.mu.Lock()
	defer p.mu.Unlock()
	if known := p.guests[g.name]; known != nil {
		g = known
	}
	if g.links >= limit {
		return nil
	}
	g.links++
	p.guests[g.name] = g
	return g
}

func (p *Partners) leave(g *guest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	g.links--
}

// expects refuses a host that shares no pair with this one, as far as this one has heard. That may be about to change,
// so the caller is to try again soon.
func (p *Partners) expects(g *guest) error {
	p.mu.Lock()
	_, expected := p.peers[g.name]
	p.mu.Unlock()
	if expected || !g.proved {
		return nil
	}
	p.options.OnTurnedAway(TurnedStranger)
	return refusal(codes.Unavailable, ReasonNotPartner, "host %s knows of no pair that it shares with host %s",
		p.options.Host, g.name)
}

// asked counts a request, and says how long the next one has to wait.
func (p *Partners) asked(g *guest) time.Duration {
	if !g.proved {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	at := now()
	g.left = min(requestsAtOnce, g.left+requestsPerSecond*at.Sub(g.at).Seconds()) - 1
	if g.at = at; g.left >= 0 {
		return 0
	}
	return time.Duration(-g.left / requestsPerSecond * float64(time.Second))
}
