package fencing

import (
	"context"
	"net/netip"
	"slices"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/lease"
)

// parseListenHosts returns the addresses to fence, or nil for all. A name may resolve differently for the server.
func parseListenHosts(hosts []string) (addresses []netip.Addr) {
	for _, host := range hosts {
		switch ip, err := netip.ParseAddr(host); {
		case host == "localhost" && len(hosts) > 1: // Another instance may have this port on another address.
			addresses = append(addresses, netip.MustParseAddr("127.0.0.1"), netip.IPv6Loopback())
		case err != nil || ip.IsUnspecified():
			return nil
		default:
			addresses = append(addresses, ip.Unmap().WithZone(""))
		}
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return slices.Compact(addresses)
}

// addressReporter is an engine whose adopted server may listen on more addresses than are configured.
type addressReporter interface {
	// ListenAddresses must not block.
	ListenAddresses() []netip.Addr
}

// addRunningAddresses extends the fence to the addresses that the running server really has.
func addRunningAddresses(s fence.Service, eng engine.Engine) fence.Service {
	if reporter, ok := eng.(addressReporter); ok && len(s.Addresses) > 0 {
		for _, ip := range reporter.ListenAddresses() {
			if !slices.Contains(s.Addresses, ip) {
				s.Addresses = append(s.Addresses, ip)
			}
		}
		if slices.ContainsFunc(s.Addresses, netip.Addr.IsUnspecified) {
			s.Addresses = nil
		}
	}
	return s
}

// CoverNewAddresses updates the rules if the server has an address that they lack. A restarted agent installs them
// before it has found the server.
func (f *Instance) CoverNewAddresses(ctx context.Context, s *lease.State) {
	covered := f.kernel.service
	covered.Addresses = slices.Clip(covered.Addresses)
	if !slices.Equal(addRunningAddresses(covered, f.o.Engine).Addresses, covered.Addresses) {
		f.UpdateRules(ctx, s)
	}
}
