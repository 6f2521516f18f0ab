package vip

import (
	"net"
	"net/netip"
)

// Location is how things stand with an address, seen from this host.
type Location struct {
	Interface string           // where this host has it, or would
	Here      bool             // this host has it now
	Other     net.HardwareAddr // another machine answers for it; nil: none does
}

// Locate finds out where an address is, and changes nothing. interfaceName is as in [Options]. One that the host's own
// configuration has put there is an error, as it is for [Open].
func Locate(address netip.Prefix, interfaceName string) (Location, error) {
	host := hostNetwork{name: interfaceName}
	p, err := host.findAddress(address)
	w := Location{Interface: p.link.Name, Here: p.there}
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
