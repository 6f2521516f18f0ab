package config

import (
	"net"
	"net/netip"
	"runtime"
	"slices"

	"github.com/witnessd/witnessd/agent/engine"
)

// VIP configures an instance's virtual IP addresses, which follow the host that may accept writes.
type VIP struct {
	// Addresses are the same on both hosts, each with or without a prefix length; empty: none.
	Addresses []string `yaml:"addresses"`
	// Interface is the network interface to add them to. The default is the one whose subnet contains the address.
	Interface string `yaml:"interface"`
}

// Prefixes returns the parsed Addresses, which must have been validated.
func (v VIP) Prefixes() []netip.Prefix {
	var list []netip.Prefix
	for _, a := range v.Addresses {
		if p, err := parseAddress(a); err == nil {
			list = append(list, p)
		}
	}
	return list
}

// parseAddress parses a bare address as a host prefix. With a prefix length, it keeps the host bits.
func parseAddress(s string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(s); err == nil {
		return netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen()), nil
	}
	return netip.ParsePrefix(s)
}

// validateVIP checks an instance's virtual addresses. taken holds those of the preceding instances.
func (c Config) validateVIP(i Instance, where string, taken map[netip.Addr]string, check checker) {
	v := i.VIP
	if len(v.Addresses) == 0 {
		check(v.Interface == "", "%s.interface (%q) needs vip.addresses", where, v.Interface)
		return
	}
	check(runtime.GOOS == "linux", "%s needs Linux: use a gate, or a load balancer that polls the role endpoints", where)
	check(!i.Watched(), "%s: engine %s only watches its instance, so the agent cannot assign the address", where,
		i.Engine)
	for _, a := range v.Addresses {
		p, err := parseAddress(a)
		ip := p.Addr()
		if err != nil || !ip.IsGlobalUnicast() || ip.Zone() != "" {
			check(false, "%s.addresses: %q must be an address that clients can reach, such as 10.0.0.9 or fd00::9", where, a)
			continue
		}
		check(taken[ip] == "", "%s.addresses: %v is in %s already", where, ip, taken[ip])
		taken[ip] = where
		for key, own := range map[string]string{"link.advertise": c.Link.Advertise, "advertise": i.Spec().Advertise} {
			host, _, _ := net.SplitHostPort(own)
			check(host != ip.String(), "%s.addresses: %v is where the partner reaches this host (%s), so it must stay "+
				"here: choose an unused address", where, ip, key)
		}
	}
	check(i.listensOnAll(v.Prefixes()), "%s: nothing would listen on these addresses: make the database listen on "+
		"all addresses (listen: \":PORT\", with advertise set for the partner), or add a gate (gate.listen: \":PORT\")",
		where)
}

// listensOnAll reports whether the database or the gate listens on a wildcard address that covers the given
// addresses.
func (i Instance) listensOnAll(addresses []netip.Prefix) bool {
	return slices.ContainsFunc([]string{i.Listen(), i.Gate.Listen}, func(listen string) bool {
		host, _, err := net.SplitHostPort(listen)
		if err != nil {
			return false
		}
		six := slices.ContainsFunc(addresses, func(p netip.Prefix) bool { return p.Addr().Is6() })
		return engine.IsWildcardHost(host) && !(six && host == "0.0.0.0")
	})
}
