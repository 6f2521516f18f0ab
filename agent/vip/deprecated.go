package vip

import "net/netip"

// Look is the former name of [Locate].
//
// Deprecated: use [Locate].
func Look(address netip.Prefix, interfaceName string) (Location, error) {
	return Locate(address, interfaceName)
}

// Where is the former name of [Location].
//
// Deprecated: use [Location].
type Where = Location
