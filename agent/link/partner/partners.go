package partner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/agent/routing/vip"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Options configures [Partners]. Callbacks run concurrently on the links' goroutines; one that blocks
// stalls only its own link.
type Options struct {
	Host   string // this host's name in pairs
	Start  string // identifies this agent process
	Dial   transport.DialFunc
	Logger *slog.Logger // nil: none
	// Identity authenticates this host as client and server; nil disables authentication.
	Identity *identity.Keeper
	// Clients has an entry for each instance with a virtual address.
	Clients []vip.ClientTracker

	// OnAnswer delivers a partner's response to the request with that sequence.
	OnAnswer func(partner string, sequence uint64, says []lease.PartnerMessage)
	// OnHighest precedes OnAnswer if the partner has received a later request from this agent process than the one that
	// it answers (rule R31). May be nil.
	OnHighest func(partner string, sequence uint64)
	// OnAsk answers a partner's request, and must return when ctx is canceled. After a timeout or an error the
	// request is dropped, and the partner retries with its next heartbeat.
	OnAsk func(ctx context.Context, from string, says []lease.PartnerMessage) ([]lease.PartnerMessage, error)
	// OnDescribe returns the description of the instance paired with partner, or nil. It must not block. partner
	// is empty if unauthenticated. May be nil.
	OnDescribe func(partner, pair string) []byte
	// OnPassword returns the replication password for the partner's mirror, or "". It is called only for an
	// authenticated partner. May be nil.
	OnPassword func(partner, pair string) string
	// OnReadCatalog answers a partner's ReadCatalog, and must return when ctx is canceled. partner is empty if
	// unauthenticated. May be nil.
	OnReadCatalog func(ctx context.Context, partner, pair string, request []byte) ([]byte, error)
	// OnServerCertificate answers a partner's ServerCertificate, and must return when ctx is canceled. partner is empty
	// if unauthenticated. May be nil.
	OnServerCertificate func(ctx context.Context, partner, pair string) ([]byte, error)
	// OnState is called when a link's state changes. Node is the partner host, and Endpoint is its address. A link
	// is up after its first response. May be nil.
	OnState func(transport.SessionState)
	// OnOpen is called when a link starts to accept requests. Earlier ones were dropped. May be nil.
	OnOpen func(partner string)
	// OnStranger is called each time a partner refuses a link because it does not yet, or no longer, know a pair
	// with this host. May be nil.
	OnStranger func(partner string)
	// OnTurnedAway counts rejected callers by a reason from [TurnedAway]. It must not block. May be nil.
	OnTurnedAway func(reason string)
}

const (
	// responseTimeout is how long requests may go unanswered before the connection is considered dead. It is
	// shorter than the default lease, so a connection dropped by a firewall is replaced before the partner lease
	// expires.
	responseTimeout = 1500 * time.Millisecond
	// handlerTimeout bounds OnAsk. It is less than the caller's responseTimeout.
	handlerTimeout = time.Second
)

const reasonTooManyLinks = "TOO_MANY_LINKS"

var (
	errSilent   = errors.New("requests went unanswered for " + responseTimeout.String())
	errNoLink   = errors.New("the link to the partner is down")
	errUnwanted = errors.New("the address no longer belongs to a partner")
)

// Partners maintains one outbound link to each partner host, and serves their inbound links.
type Partners struct {
	options Options
	changed transport.Outbox[struct{}]

	mu      sync.Mutex
	peers   map[string]string // wanted: link address by host
	callers map[string]*partnerClient
	inbound map[string]*inboundPeer // by the name in the certificate
	// received has the sequences of the requests of present and former peers.
	received map[string]timing.Sequences
}

// NewPartners prepares the links; Run opens them, Serve answers.
func NewPartners(o Options) *Partners {
	if o.Dial == nil {
		o.Dial = transport.DialTCP
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.OnState == nil {
		o.OnState = func(transport.SessionState) {}
	}
	if o.OnDescribe == nil {
		o.OnDescribe = func(string, string) []byte { return nil }
	}
	if o.OnPassword == nil {
		o.OnPassword = func(string, string) string { return "" }
	}
	if o.OnHighest == nil {
		o.OnHighest = func(string, uint64) {}
	}
	if o.OnOpen == nil {
		o.OnOpen = func(string) {}
	}
	if o.OnStranger == nil {
		o.OnStranger = func(string) {}
	}
	if o.OnTurnedAway == nil {
		o.OnTurnedAway = func(string) {}
	}
	return &Partners{
		options:  o,
		changed:  transport.NewOutbox[struct{}](),
		callers:  map[string]*partnerClient{},
		inbound:  map[string]*inboundPeer{},
		received: map[string]timing.Sequences{},
	}
}

// SetPeers sets the partner hosts and their link addresses, which may be empty while unknown. Only these hosts
// can open a link here. It never blocks, is idempotent and may be called at any time.
func (p *Partners) SetPeers(addresses map[string]string) {
	p.mu.Lock()
	same := maps.Equal(p.peers, addresses)
	if !same {
		p.peers = maps.Clone(addresses)
	}
	p.mu.Unlock()
	if !same {
		p.changed.Put(struct{}{})
	}
}

// Run maintains the links until ctx is canceled. Call it once.
func (p *Partners) Run(ctx context.Context) error {
	if err := transport.CheckName("host", p.options.Host); err != nil {
		return fmt.Errorf("links to partners: %w", err)
	}
	var running sync.WaitGroup
	defer running.Wait()
	for {
		select {
		case <-p.changed:
			p.reconcileLinks(ctx, &running)
		case <-ctx.Done():
			return nil
		}
	}
}

// reconcileLinks opens and closes links to match the peers.
func (p *Partners) reconcileLinks(ctx context.Context, running *sync.WaitGroup) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for host, c := range p.callers {
		if p.peers[host] != c.address {
			c.stop(errUnwanted)
			delete(p.callers, host)
		}
	}
	for host, address := range p.peers {
		if address == "" || host == p.options.Host || p.callers[host] != nil {
			continue
		}
		ctx, stop := context.WithCancelCause(ctx)
		c := &partnerClient{partners: p, host: host, address: address, stop: stop}
		p.callers[host] = c
		running.Go(func() {
			defer stop(nil)
			c.run(ctx)
		})
	}
}

// Send sends a request to a partner and never blocks. The request is dropped if the link is down, because it
// would be stale after a reconnect. Any response goes to OnAnswer with the sequence, which must increase with
// every request to the same host.
func (p *Partners) Send(host string, sequence uint64, says []lease.PartnerMessage) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c := p.callers[host]; c != nil && c.out != nil {
		c.out.Put(&witnessv1.LinkRequest{
			Host: wire.ToUTF8(p.options.Host), Start: wire.ToUTF8(p.options.Start), Sequence: sequence,
			Pairs: transport.EncodePartnerPairs(says),
		})
	}
}
