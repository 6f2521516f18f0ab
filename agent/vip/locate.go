package vip

import (
	"net"
	"net/netip"
)

// Where is how things stand with an address, seen from this host.
type Where struct {
	Interface string           // where this host has it, or would
	Here      bool             // this host has it now
	Other     net.HardwareAddr // another machine answers for it; nil: none does
}

// Look finds out where an address is, and changes nothing. interfaceName is as in [Options]. One that the host's own
// configuration has put there is an error, as it is for [Open].
func Look(address netip.Prefix, interfaceName string) (Where, error) {
	host := hostNetwork{name: interfaceName}
	p, err := host.findAddress(address)
	w := Where{Interface: p.link.Name, Here: p.there}
	switch {
	case err != nil:
		return w, err
	case p.permanent, p.dynamic:
		return w, hostAddressError(p)
	case !p.there:
		w.Other, err = host.probeOwner(p)
	}
	return w, err
}
