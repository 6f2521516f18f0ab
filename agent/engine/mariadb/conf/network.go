package conf

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// lookupTimeout bounds the wait for names that have no known address.
const lookupTimeout = time.Second

// Port returns the port of the listen address.
func Port(c Config) string {
	_, port, _ := net.SplitHostPort(c.Listen) // Validate has checked the address.
	return port
}

// LocalAddress returns the TCP address at which this host reaches its own server.
func LocalAddress(c Config) string {
	if host, _, _ := net.SplitHostPort(c.Listen); engine.IsWildcardHost(host) { // Validate has checked the address.
		return c.Advertise
	}
	return c.Listen
}

// ListensOn reports whether a server with this bind_address is reachable at the configured address.
func ListensOn(ctx context.Context, c Config, bound string) bool {
	wanted, _, _ := net.SplitHostPort(c.Listen) // Validate has checked both addresses.
	if engine.IsWildcardHost(wanted) {
		wanted, _, _ = net.SplitHostPort(c.Advertise)
	}
	hosts := strings.Split(bound, ",")
	if slices.Contains(hosts, "*") || slices.Contains(hosts, wanted) || slices.ContainsFunc(hosts, engine.IsWildcardHost) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	names := resolver.FromContext(ctx)
	addresses, err := names.Lookup(ctx, wanted)
	for _, host := range hosts {
		own, errOwn := names.Lookup(ctx, host)
		// A name that does not resolve just now is no reason to restart a server.
		if err != nil || errOwn != nil ||
			slices.ContainsFunc(own, func(a netip.Addr) bool { return slices.Contains(addresses, a) }) {
			return true
		}
	}
	return false
}
