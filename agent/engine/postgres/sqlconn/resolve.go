//go:build linux

package sqlconn

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// lookupTimeout bounds the wait for a name that has no known address. In an agent, the lookup itself continues.
const lookupTimeout = 3 * time.Second

// Lookup returns the last known addresses of a host name. An IP address is returned as it is.
func Lookup(ctx context.Context, host string) (all []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, err := resolver.FromContext(ctx).Lookup(ctx, host)
	for _, ip := range found {
		all = append(all, ip.String())
	}
	return all, err
}

// AddressesOf returns the addresses of a host:port.
func AddressesOf(ctx context.Context, address string) ([]net.IP, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("address %q must be host:port: %w", address, err)
	}
	found, err := Lookup(ctx, host)
	if err != nil {
		return nil, err
	}
	var all []net.IP
	for _, text := range found {
		if ip := net.ParseIP(text); ip != nil {
			all = append(all, ip)
		}
	}
	return all, nil
}
