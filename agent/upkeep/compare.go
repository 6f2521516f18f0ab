package upkeep

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link/partner"
	"github.com/witnessd/witnessd/agent/state"
)

// compareInterval is how often the partner's configuration is polled. An unchanged one costs a few hundred bytes.
const compareInterval = 2 * time.Second

// Comparer exchanges configurations and replication passwords with partner agents. It is safe for concurrent use.
type Comparer struct {
	host      string
	instances []comparedInstance
}

type comparedInstance struct {
	engine   engine.Engine
	file     state.EpochFile
	log      *slog.Logger
	accepted []string
}

// NewComparer returns the comparer for all instances of a host.
func NewComparer(host string, instances []*Instance) *Comparer {
	x := &Comparer{host: host}
	for _, u := range instances {
		x.instances = append(x.instances, comparedInstance{
			engine: u.o.Engine, file: u.o.Store.Epoch(u.o.Instance), log: u.o.Log, accepted: u.o.AcceptedDifferences,
		})
	}
	return x
}

// Run passes the partner's configuration to each engine that detects drift, until ctx is canceled.
func (x *Comparer) Run(ctx context.Context, partners *partner.Partners) {
	ticker := time.NewTicker(compareInterval)
	defer ticker.Stop()
	known := map[string]partner.Description{} // by pair
	for {
		for _, i := range x.instances {
			if c, ok := i.engine.(engine.Comparer); ok {
				x.compareWithPartner(ctx, partners, i, c, known)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// compareWithPartner keeps the last known configuration while the partner is unreachable: it is unlikely to
// change.
func (x *Comparer) compareWithPartner(
	ctx context.Context, partners *partner.Partners, i comparedInstance, c engine.Comparer,
	known map[string]partner.Description,
) {
	file, ok := i.loadPair()
	if !ok {
		c.Compare(engine.Partner{})
		return
	}
	says, err := partners.Describe(ctx, file.Peer.Host, file.Pair, known[file.Pair])
	if err != nil {
		i.log.DebugContext(ctx, "could not fetch the partner's configuration", "error", err)
		return
	}
	known[file.Pair] = says
	c.Compare(engine.Partner{
		Pair: file.Name, Self: x.host, Host: file.Peer.Host, Description: says.Text, Accepted: i.accepted,
	})
}

// DescribeInstance returns the local configuration for a partner.
func (x *Comparer) DescribeInstance(partner, pair string) []byte {
	shared, _ := x.findShared(partner, pair)
	if c, ok := shared.(engine.Comparer); ok {
		return c.Description()
	}
	return nil
}

// ReplicationPassword returns the password for an authenticated partner.
func (x *Comparer) ReplicationPassword(partner, pair string) string {
	shared, peer := x.findShared(partner, pair)
	if k, ok := shared.(engine.PasswordProvider); ok && partner != "" {
		return k.Password(peer.ServiceAddress)
	}
	return ""
}

// ServerCertificate returns the certificates by which a partner verifies the database of the pair that they share.
func (x *Comparer) ServerCertificate(ctx context.Context, partner, pair string) ([]byte, error) {
	shared, _ := x.findShared(partner, pair)
	provider, ok := shared.(engine.CertificateProvider)
	if !ok {
		return nil, errors.New("it has no instance in that pair that provides one")
	}
	return provider.ServerCertificate(ctx)
}

// findShared returns the engine (nil if none) and the peer of the pair shared with partner. An empty partner is
// unauthenticated and matches any peer.
func (x *Comparer) findShared(partner, pair string) (engine.Engine, lease.Peer) {
	for _, i := range x.instances {
		file, ok := i.loadPair()
		if !ok || file.Pair != pair {
			continue
		}
		if partner == "" || partner == file.Peer.Host {
			return i.engine, file.Peer
		}
		if h, listed := file.Hosts.Find(partner); listed {
			return i.engine, h.Peer
		}
	}
	return nil, lease.Peer{}
}

// loadPair reads the instance's pair from its epoch file, to avoid a round trip through the loop.
func (i comparedInstance) loadPair() (lease.File, bool) {
	file, known, err := i.file.Load()
	return file, err == nil && known && file.Peer.Host != ""
}
