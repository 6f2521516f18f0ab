//go:build !linux

package gate

import (
	"errors"
	"net"
	"os"
)

// newCarriers returns only the portable carrier, because splice and epoll are specific to Linux.
func newCarriers(g *Gate) ([]carrier, error) { return []carrier{newCopyCarrier(g)}, nil }

// blockSize is the size of the copy buffer.
const blockSize = 32 << 10

// awaitDisconnect cannot detect a disconnect without reading on this system. It is noticed once forwarding starts.
func awaitDisconnect(net.Conn) bool { return false }

// tunePartner is a no-op, because its socket option is specific to Linux.
func tunePartner(net.Conn) {}

// Sessions are suspended only on Linux.

func (*Gate) passSessions() error { return nil }

func (*Gate) resumeSessionLocked(session) {}

func (session) reset() {}

func unpackState(*os.File) (savedState, error) { return savedState{}, errors.ErrUnsupported }
