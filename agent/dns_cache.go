package agent

import (
	"context"
	"encoding/json"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/internal/safefile"
)

// dnsCache resolves partner host names for the kernel fence and for gates. Lookups run in the background, so an
// unresponsive name server cannot block the loop.
type dnsCache struct {
	lookup  func(ctx context.Context, host string) ([]netip.Addr, error)
	changed func() // called from the background when addresses have changed
	wake    chan struct{}
	path    string // cache file for the next agent process, which may have no time for lookups

	mu    sync.Mutex
	known map[string][]netip.Addr // by name, including unresolved names
}

// Names are resolved every dnsRefreshInterval, or every dnsRetryInterval while any is unresolved.
const (
	dnsRefreshInterval = 30 * time.Second
	dnsRetryInterval   = 2 * time.Second
	dnsLookupTimeout   = 5 * time.Second
	// dnsStartupTimeout bounds lookups at startup, which must finish within the previous process's lease.
	dnsStartupTimeout = 300 * time.Millisecond
)

func newDNSCache(path string, changed func()) *dnsCache {
	resolver := &net.Resolver{}
	n := &dnsCache{
		path: path,
		lookup: func(ctx context.Context, host string) ([]netip.Addr, error) {
			return resolver.LookupNetIP(ctx, "ip", host)
		},
		changed: changed, wake: make(chan struct{}, 1), known: map[string][]netip.Addr{},
	}
	// If the file is missing or corrupt, the names are resolved again.
	if raw, err := os.ReadFile(path); err == nil && json.Unmarshal(raw, &n.known) != nil {
		n.known = map[string][]netip.Addr{}
	}
	return n
}

// saveCache is best effort: missing entries are resolved again.
func (n *dnsCache) saveCache() {
	n.mu.Lock()
	raw, err := json.Marshal(n.known)
	n.mu.Unlock()
	if err == nil {
		_ = safefile.Replace(n.path, raw, false)
	}
}

// cachedAddresses returns the known addresses of hosts. IP literals need no lookup. New names are resolved in the
// background, which then calls changed.
func (n *dnsCache) cachedAddresses(hosts ...string) []netip.Addr {
	n.mu.Lock()
	defer n.mu.Unlock()
	var all []netip.Addr
	for _, host := range hosts {
		if host == "" {
			continue
		}
		if ip, err := netip.ParseAddr(host); err == nil {
			all = append(all, ip.Unmap())
			continue
		}
		found, asked := n.known[host]
		if !asked {
			n.known[host] = nil
			select {
			case n.wake <- struct{}{}:
			default:
			}
		}
		all = append(all, found...)
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}

// resolvePeer returns the known addresses of another host, and its database's port.
func (n *dnsCache) resolvePeer(p hold.Peer) ([]netip.Addr, uint16) {
	link, _ := splitHostPort(p.LinkAddress)
	service, port := splitHostPort(p.ServiceAddress)
	return n.cachedAddresses(link, service), port
}

// run resolves names until ctx is canceled.
func (n *dnsCache) run(ctx context.Context) error {
	for {
		next := dnsRefreshInterval
		if !n.resolveAll(ctx) {
			next = dnsRetryInterval
		}
		timer := time.NewTimer(next)
		select {
		case <-ctx.Done():
			timer.Stop()
			return ctx.Err()
		case <-timer.C:
		case <-n.wake:
			timer.Stop()
		}
	}
}

// resolveAll reports whether every name has addresses. A failed lookup keeps the old addresses, so that a DNS
// outage cannot break replication.
func (n *dnsCache) resolveAll(ctx context.Context) bool {
	n.mu.Lock()
	var hosts []string
	for host := range n.known {
		hosts = append(hosts, host)
	}
	n.mu.Unlock()
	complete := true
	for _, host := range hosts {
		asking, cancel := context.WithTimeout(ctx, dnsLookupTimeout)
		found, err := n.lookup(asking, host)
		cancel()
		for i := range found {
			found[i] = found[i].Unmap()
		}
		slices.SortFunc(found, netip.Addr.Compare)
		n.mu.Lock()
		news := err == nil && !slices.Equal(found, n.known[host])
		if news {
			n.known[host] = found
		}
		complete = complete && len(n.known[host]) > 0
		n.mu.Unlock()
		if news {
			n.saveCache()
			n.changed()
		}
	}
	return complete
}
