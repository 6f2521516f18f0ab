package gate

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/witnessd/witnessd/internal/resolver"
)

// Databases trust the loopback address: initdb lets it in without a password, and MariaDB takes it for localhost. So
// the database must never see a client of another machine at a loopback address, neither as the source of the gate's
// connection nor in a PROXY header.

// dialDatabase connects a client to the local database.
func (g *Gate) dialDatabase(ctx context.Context, n pendingClient) (net.Conn, error) {
	isRemote := !ipOf(n.conn.RemoteAddr()).IsLoopback()
	if !isRemote || g.o.HostAddresses == nil || g.o.ProxyProtocol {
		return g.o.Dial(ctx, g.o.Database)
	}
	// The advertised address may belong to a NAT, or resolve to loopback. The one that the client reached is ours.
	sources := append(g.o.HostAddresses(), ipOf(n.conn.LocalAddr()))
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		return dialWithoutLoopbackSource(ctx, network, address, sources)
	}
	return resolver.FromContext(ctx).Dial(ctx, dial, "tcp", g.o.Database)
}

// dialWithoutLoopbackSource connects to a loopback address from the first of sources that works and is no loopback
// address. For any other destination, the kernel chooses such a source by itself.
func dialWithoutLoopbackSource(ctx context.Context, network, address string, sources []netip.Addr) (net.Conn, error) {
	destination, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	to := destination.Addr().Unmap()
	if !to.IsLoopback() {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	var errs []error
	for _, source := range sources {
		if !source.IsGlobalUnicast() || source.Is4() != to.Is4() {
			continue
		}
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: source.AsSlice()}}
		conn, err := dialer.DialContext(ctx, network, address)
		if err == nil {
			return conn, nil
		}
		errs = append(errs, err)
	}
	if len(errs) == 0 {
		return nil, fmt.Errorf("this host has no address other than loopback from which to connect to %s; "+
			"set the database's listen to an address of this host", address)
	}
	return nil, errors.Join(errs...)
}

// addressesForDatabase returns the source and destination that a PROXY header names to the local database. A client on
// the partner's loopback appears at the partner's address.
func (n pendingClient) addressesForDatabase() (source, destination net.Addr) {
	if ipOf(n.client).IsLoopback() && !ipOf(n.conn.RemoteAddr()).IsLoopback() {
		return n.conn.RemoteAddr(), n.conn.LocalAddr()
	}
	return n.client, n.to
}
