//go:build linux

package sqlconn

import (
	"context"
	"fmt"
	"net"
	"time"
)

// Lookup resolves a host name. An IP address is returned as it is.
func Lookup(ctx context.Context, host string) ([]string, error) {
	if net.ParseIP(host) != nil {
		return []string{host}, nil
	}
	return net.DefaultResolver.LookupHost(ctx, host)
}

// AddressesOf returns the addresses of a host:port.
func AddressesOf(ctx context.Context, address string) ([]net.IP, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("address %q must be host:port: %w", address, err)
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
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
