package vip

import (
	"net/netip"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

// List returns this host's connections, as selected by [Service.Select].
func (s Service) List() ([]Connection, error) {
	kernel, err := socket.OpenDiag(0)
	if err != nil {
		return nil, err
	}
	defer kernel.Close()
	var all []Connection
	for _, port := range s.Ports {
		sockets, err := kernel.List(port)
		if err != nil {
			return nil, err
		}
		for _, socket := range sockets {
			all = append(all, Connection{Server: socket.Local, Client: socket.Remote})
		}
	}
	return s.Select(all), nil
}

// resetTimeout bounds the time spent on one port's sockets, because the removal of the address waits.
const resetTimeout = 20 * time.Millisecond

// Reset aborts this host's connections to an address that it is about to remove. A server that is still exiting would
// close them too late for any packet to leave, and the youngest are not on the partner's list. It needs CAP_NET_ADMIN.
func (s Service) Reset(address netip.Addr) error {
	kernel, err := socket.OpenDiag(0)
	if err != nil {
		return err
	}
	defer kernel.Close()
	for _, port := range s.Ports {
		sockets, err := kernel.List(port)
		if err != nil {
			return err
		}
		deadline := clock.Now().Add(resetTimeout)
		sockets = slices.DeleteFunc(sockets, func(s socket.Info) bool { return s.Local.Addr() != address })
		for n, socket := range sockets {
			if n >= burstSize && clock.Now().After(deadline) { // A busy host must still reset a few.
				break
			}
			if err := kernel.Destroy(socket); err != nil {
				return err
			}
		}
	}
	return nil
}
