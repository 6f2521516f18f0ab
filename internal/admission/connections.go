package admission

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"time"
)

// connections is some connections, by each name that they count for.
type connections struct {
	of map[string][]*entry
}

// entry is a connection that is counted.
type entry struct {
	raw    net.Conn                          // below TLS
	idle   func(now time.Time) time.Duration // the one for which this is longest has to go first
	places []place
}

// place is a name that connections count for, and how many may.
type place struct {
	name string
	most int
}

// enter takes a connection in and returns those that have to go for it. It does not if one of them has been idle for
// less than chance.
func (c *connections) enter(e *entry, now time.Time, chance time.Duration) (out []*entry, ok bool) {
	for _, p := range e.places {
		there := c.of[p.name]
		if len(there) < p.most {
			continue
		}
		last := slices.MaxFunc(there, func(a, b *entry) int { return cmp.Compare(a.idle(now), b.idle(now)) })
		if last.idle(now) < chance {
			return nil, false
		}
		if !slices.Contains(out, last) {
			out = append(out, last)
		}
	}
	for _, other := range out {
		c.leave(other)
	}
	if c.of == nil {
		c.of = make(map[string][]*entry)
	}
	for _, p := range e.places {
		c.of[p.name] = append(c.of[p.name], e)
	}
	return out, true
}

// leave says whether the connection was there.
func (c *connections) leave(e *entry) (there bool) {
	for _, p := range e.places {
		all := c.of[p.name]
		i := slices.Index(all, e)
		if i < 0 {
			continue
		}
		there = true
		if c.of[p.name] = slices.Delete(all, i, i+1); len(all) == 1 {
			delete(c.of, p.name)
		}
	}
	return there
}

func (c *connections) each(do func(*entry)) {
	for _, all := range c.of {
		for _, e := range all {
			do(e)
		}
	}
}

// networkShare is how many times as many connections a network of IPv6 may have as one address of it: hosts of one
// house share a network, and one machine of it can have all its addresses.
const networkShare = 8

// addresses are what a stranger's connection counts for: its address, the network of an IPv6 one, and all together.
func addresses(from net.Addr, ofOne, ofAll int) []place {
	address := from.String()
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	places := []place{{"address " + address, ofOne}, {"", ofAll}}
	if network := NetworkOf(address); network != address {
		places = append(places, place{"network " + network, networkShare * ofOne})
	}
	return places
}

// NetworkOf is what counts as one stranger: an address, or the network of an IPv6 one, of which a single machine has
// more addresses than anybody can count. from may have a port.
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
