package socket

import (
	"context"
	"net"

	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// This file opens the agent's own connections to its database, its partner and the witness. They carry a
// socket mark that exempts them from this host's kernel fence.
//
// The gate must not use this package: client connections have to end with the write lease.

// Mark is the mark (SO_MARK) of the agent's own connections.
const Mark = 0x77_69_74_6e

// Dial connects as [net.Dialer.DialContext] does. If ctx carries a resolver, as all contexts of a running
// agent do, a host name is dialed at its last known addresses.
func Dial(ctx context.Context, network, address string) (net.Conn, error) {
	d := net.Dialer{Control: mark}
	return resolver.FromContext(ctx).Dial(ctx, d.DialContext, network, address)
}
