package routing

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// sourceSet holds the addresses from which the gate may connect to the database for a remote client.
type sourceSet map[netip.Addr]engine.Source

// sourceLookupTimeout is short, because clients wait for the first lookup after the agent's start.
const sourceLookupTimeout = 300 * time.Millisecond

// listSources returns this host's addresses, if required with their names. An address whose lookup fails keeps the
// names that it had in previous.
func listSources(ctx context.Context, withNames bool, previous sourceSet) (sourceSet, error) {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("list this host's addresses: %w", err)
	}
	var found []engine.Source
	for _, address := range addresses {
		prefix, err := netip.ParsePrefix(address.String())
		if err == nil && prefix.Addr().IsGlobalUnicast() {
			found = append(found, engine.Source{Address: prefix.Addr()})
		}
	}
	if withNames {
		var lookups sync.WaitGroup
		for i := range found {
			lookups.Go(func() { found[i] = resolveSource(ctx, found[i].Address) })
		}
		lookups.Wait()
	}
	sources := sourceSet{}
	for _, source := range found {
		if withNames && !source.Resolved && previous[source.Address].Resolved {
			source = previous[source.Address]
		}
		sources[source.Address] = source
	}
	return sources, nil
}

// resolveSource finds the names of an address by a reverse lookup, as the databases do.
func resolveSource(ctx context.Context, address netip.Addr) engine.Source {
	ctx, cancel := context.WithTimeout(ctx, sourceLookupTimeout)
	defer cancel()
	source := engine.Source{Address: address}
	names, err := net.DefaultResolver.LookupAddr(ctx, address.String())
	if failure, ok := errors.AsType[*net.DNSError](err); err != nil && (!ok || !failure.IsNotFound) {
		return source
	}
	// The C library may know the host's own name without DNS (nss-myhostname). Databases ignore a name that resolves only
	// to other addresses.
	host, err := os.Hostname()
	if err != nil {
		return source
	}
	addresses, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil || slices.Contains(addresses, address.String()) {
		names = append(names, host)
	}
	for _, name := range names {
		source.Names = append(source.Names, strings.ToLower(strings.TrimSuffix(name, ".")))
	}
	source.Resolved = true
	return source
}
