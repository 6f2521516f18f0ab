package connlimit

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"time"
)

// connections indexes connections by quota name.
type connections struct {
	byQuota map[string][]*entry
}

// entry is a tracked connection.
type entry struct {
	raw    net.Conn                          // below TLS
	idle   func(now time.Time) time.Duration // the highest value is evicted first
	quotas []quota
}

// quota is a named connection limit.
type quota struct {
	name  string
	limit int
}

// addAndEvict adds a connection and returns those to evict. It rejects the new connection instead if one of them
// has been idle for less than minIdle.
func (c *connections) addAndEvict(e *entry, now time.Time, minIdle time.Duration) (out []*entry, ok bool) {
	for _, p := range e.quotas {
		present := c.byQuota[p.name]
		if len(present) < p.limit {
			continue
		}
		last := slices.MaxFunc(present, func(a, b *entry) int { return cmp.Compare(a.idle(now), b.idle(now)) })
		if last.idle(now) < minIdle {
			return nil, false
		}
		if !slices.Contains(out, last) {
			out = append(out, last)
		}
	}
	for _, other := range out {
		c.remove(other)
	}
	if c.byQuota == nil {
		c.byQuota = make(map[string][]*entry)
	}
	for _, p := range e.quotas {
		c.byQuota[p.name] = append(c.byQuota[p.name], e)
	}
	return out, true
}

// remove removes a connection and reports whether it was present.
func (c *connections) remove(e *entry) (present bool) {
	for _, p := range e.quotas {
		all := c.byQuota[p.name]
		i := slices.Index(all, e)
		if i < 0 {
			continue
		}
		present = true
		c.byQuota[p.name] = slices.Delete(all, i, i+1)
		if len(all) == 1 {
			delete(c.byQuota, p.name)
		}
	}
	return present
}

func (c *connections) forEach(do func(*entry)) {
	for _, all := range c.byQuota {
		for _, e := range all {
			do(e)
		}
	}
}

// networkShare is the limit of an IPv6 /64 as a multiple of the limit of one address. A site's hosts share a
// network, but one machine can also use all its addresses.
const networkShare = 8

// addressQuotas returns the quotas of an unauthenticated connection: its address, its network for IPv6, and the
// total.
func addressQuotas(from net.Addr, ofOne, ofAll int) []quota {
	address := from.String()
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	places := []quota{{"address " + address, ofOne}, {"", ofAll}}
	if network := NetworkOf(address); network != address {
		places = append(places, quota{"network " + network, networkShare * ofOne})
	}
	return places
}

// NetworkOf returns the key by which an unauthenticated peer is counted: its IPv4 address or IPv6 /64, since one
// machine can use a whole /64. from may have a port.
func NetworkOf(from string) string {
	a, err := netip.ParseAddrPort(from)
	address := a.Addr()
	if err != nil {
		if address, err = netip.ParseAddr(from); err != nil {
			return from
		}
	}
	if address = address.Unmap(); address.Is4() {
		return address.String()
	}
	network, err := address.WithZone("").Prefix(64)
	if err != nil {
		return address.String()
	}
	return network.String()
}
