package vip

import (
	"net"
	"net/netip"
)

// Location describes where an address is, as seen from this host.
type Location struct {
	Interface string           // the local interface that has it or would get it
	Here      bool             // this host has it now
	Other     net.HardwareAddr // another machine answers for it; nil: none does
}

// Locate finds an address without changing anything. interfaceName is as in [Options]. As for [Open], an address
// from the host's own configuration is an error.
func Locate(address netip.Prefix, interfaceName string) (Location, error) {
	host := hostNetwork{name: interfaceName}
	p, err := host.findAddress(address)
	w := Location{Interface: p.link.Name, Here: p.present}
	switch {
	case err != nil:
		return w, err
	case p.permanent, p.dynamic:
		return w, hostAddressError(p)
	case !p.present:
		w.Other, err = host.probeOwner(p)
	}
	return w, err
}
