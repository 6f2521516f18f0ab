package conf

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
)

// Resolver returns the addresses of a host name or literal address, or none.
type Resolver func(host string) []netip.Addr

// MergeBindAddresses returns a bind_address for all the hosts. The server refuses to start if two entries overlap, so
// it omits those that another covers. Its "::" does not include IPv4.
func MergeBindAddresses(hosts []string, resolve Resolver) string {
	if slices.Contains(hosts, "*") {
		return "*"
	}
	var merged []string
	var bound []netip.Addr
	for _, host := range hosts {
		all := resolve(host)
		left := slices.DeleteFunc(slices.Clone(all), func(a netip.Addr) bool {
			return slices.Contains(bound, a) || (!a.IsUnspecified() && slices.Contains(hosts, WildcardOf(a)))
		})
		if bound = append(bound, left...); len(left) == len(all) {
			merged = append(merged, host)
			continue
		}
		for _, a := range left {
			merged = append(merged, a.String())
		}
	}
	return strings.Join(merged, ",")
}

// WildcardOf returns the wildcard of an address's family.
func WildcardOf(a netip.Addr) string {
	if a.Is4() {
		return "0.0.0.0"
	}
	return "::"
}

// SplitBindAddress returns the entries of a bind_address.
func SplitBindAddress(value string) []string {
	return strings.FieldsFunc(value, func(r rune) bool { return r == ',' || r == ' ' })
}

// BoundAddresses returns addresses that cover a bind_address without a lookup: a name counts as all addresses.
func BoundAddresses(value string) (addresses []netip.Addr) {
	for _, host := range SplitBindAddress(cmp.Or(value, "*")) {
		a, _ := netip.ParseAddr(host)
		addresses = append(addresses, cmp.Or(a.WithZone("").Unmap(), netip.IPv6Unspecified()))
	}
	return addresses
}
