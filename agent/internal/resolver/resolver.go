// Package resolver resolves the names of other hosts for the kernel fence and for gates. Lookups run in the background,
// so an unresponsive name server cannot block the agent's loop.
package resolver

import (
	"context"
	"encoding/json"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/internal/safefile"
)

// Cache holds the last known addresses. It is safe for concurrent use.
type Cache struct {
	lookup  LookupFunc
	changed func() // called from the background when addresses have changed
	wake    chan struct{}
	path    string // cache file for the next agent process, which may have no time for lookups

	mu    sync.Mutex
	known map[string][]netip.Addr // by name, including unresolved names
}

// Names are resolved every refreshInterval, or every retryInterval while any is unresolved.
const (
	refreshInterval = 30 * time.Second
	retryInterval   = 2 * time.Second
	lookupTimeout   = 5 * time.Second
	// startupTimeout bounds lookups at startup, which must finish within the previous process's lease.
	startupTimeout = 300 * time.Millisecond
)

// LookupFunc returns a host's addresses.
type LookupFunc = func(ctx context.Context, host string) ([]netip.Addr, error)

// New loads what the previous agent process has left at path. A nil lookup uses the system's resolver.
func New(path string, lookup LookupFunc, changed func()) *Cache {
	if lookup == nil {
		lookup = func(ctx context.Context, host string) ([]netip.Addr, error) {
			return new(net.Resolver).LookupNetIP(ctx, "ip", host)
		}
	}
	n := &Cache{
		path: path, lookup: lookup, changed: changed, wake: make(chan struct{}, 1), known: map[string][]netip.Addr{},
	}
	// If the file is missing or corrupt, the names are resolved again.
	if raw, err := os.ReadFile(path); err == nil && json.Unmarshal(raw, &n.known) != nil {
		n.known = map[string][]netip.Addr{}
	}
	return n
}

// saveCache is best effort: missing entries are resolved again.
func (n *Cache) saveCache() {
	n.mu.Lock()
	raw, err := json.Marshal(n.known)
	n.mu.Unlock()
	if err == nil {
		_ = safefile.Replace(n.path, raw, false)
	}
}

// Addresses returns the known addresses of hosts. IP literals need no lookup. New names are resolved in the
// background, which then calls changed.
func (n *Cache) Addresses(hosts ...string) []netip.Addr {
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

// ResolvePeer returns the known addresses of another host, and its database's port.
func (n *Cache) ResolvePeer(p hold.Peer) ([]netip.Addr, uint16) {
	link, _ := SplitHostPort(p.LinkAddress)
	service, port := SplitHostPort(p.ServiceAddress)
	return n.Addresses(link, service), port
}

// Run resolves names until ctx is canceled.
func (n *Cache) Run(ctx context.Context) error {
	for {
		next := refreshInterval
		if !n.resolveAll(ctx) {
			next = retryInterval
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

// ResolveAtStartup resolves the names that are known so far, and returns within a fraction of a lease.
func (n *Cache) ResolveAtStartup(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, startupTimeout)
	defer cancel()
	n.resolveAll(ctx)
}

// resolveAll reports whether every name has addresses. A failed lookup keeps the old addresses, so that a DNS
// outage cannot break replication.
func (n *Cache) resolveAll(ctx context.Context) bool {
	n.mu.Lock()
	var hosts []string
	for host := range n.known {
		hosts = append(hosts, host)
	}
	n.mu.Unlock()
	complete := true
	for _, host := range hosts {
		asking, cancel := context.WithTimeout(ctx, lookupTimeout)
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

// SplitHostPort returns zero values for the parts of an address that are not valid.
func SplitHostPort(address string) (host string, port uint16) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return host, 0
	}
	return host, uint16(n)
}
