package gate

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// Databases trust the loopback address: initdb lets it in without a password, and MariaDB takes it for localhost. So
// the database must never see a client of another machine at a loopback address, neither as the source of the gate's
// connection nor in a PROXY header. The host's other addresses may be trusted too, which Options.CheckSource decides.

// ErrLendsLogin means that the gate's address has a login without a password, which the client's address lacks.
var ErrLendsLogin = errors.New("the gate's address needs no password")

// dialDatabase connects a client to the local database.
func (g *Gate) dialDatabase(ctx context.Context, n pendingClient) (net.Conn, error) {
	isRemote := !ipOf(n.conn.RemoteAddr()).IsLoopback()
	if !isRemote || g.o.HostAddresses == nil || g.o.ProxyProtocol {
		return g.o.Dial(ctx, g.o.Database)
	}
	// The advertised address may belong to a NAT, or resolve to loopback. The one that the client reached is ours.
	sources := append(g.o.HostAddresses(), ipOf(n.conn.LocalAddr()))
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		source, err := chooseSource(ctx, address, sources)
		if err != nil {
			return nil, err
		}
		// The check comes first, because MariaDB blocks an address that abandons too many connections.
		if err := g.checkSource(ctx, n, source); err != nil {
			return nil, err
		}
		var dialer net.Dialer
		if isLoopback(address) {
			dialer.LocalAddr = &net.TCPAddr{IP: source.AsSlice()}
		}
		return dialer.DialContext(ctx, network, address)
	}
	return resolver.FromContext(ctx).Dial(ctx, dial, "tcp", g.o.Database)
}

// checkSource applies Options.CheckSource, unless the client is on this host. A forwarded client must also pass at the
// partner's address, because any program there can write a header that names another client.
func (g *Gate) checkSource(ctx context.Context, n pendingClient, source netip.Addr) error {
	if g.o.CheckSource == nil {
		return nil
	}
	named, _ := n.addressesForDatabase()
	for _, client := range []netip.Addr{ipOf(named), ipOf(n.conn.RemoteAddr())} {
		if client == source {
			continue
		}
		if err := g.o.CheckSource(ctx, source, client); err != nil {
			return err
		}
	}
	return nil
}

func isLoopback(address string) bool {
	destination, err := netip.ParseAddrPort(address)
	return err == nil && destination.Addr().IsLoopback()
}

// chooseSource returns the address from which to connect. For a destination on loopback, that is the first of sources
// that this host has and that is no loopback address. For any other, the kernel chooses such a source by itself.
func chooseSource(ctx context.Context, address string, sources []netip.Addr) (netip.Addr, error) {
	destination, err := netip.ParseAddrPort(address)
	if err != nil {
		return netip.Addr{}, err
	}
	to := destination.Addr().Unmap()
	if !to.IsLoopback() {
		return probeSource(ctx, net.Dialer{}, address)
	}
	var errs []error
	for _, source := range sources {
		if !source.IsGlobalUnicast() || source.Is4() != to.Is4() {
			continue
		}
		_, err := probeSource(ctx, net.Dialer{LocalAddr: &net.UDPAddr{IP: source.AsSlice()}}, address)
		if err == nil {
			return source, nil
		}
		errs = append(errs, err)
	}
	if len(errs) == 0 {
		return netip.Addr{}, fmt.Errorf("this host has no address other than loopback from which to connect to %s; "+
			"set the database's listen to an address of this host", address)
	}
	return netip.Addr{}, errors.Join(errs...)
}

// probeSource returns the source that the kernel gives a dialer's connections. Connecting a UDP socket sends nothing.
func probeSource(ctx context.Context, dialer net.Dialer, address string) (netip.Addr, error) {
	conn, err := dialer.DialContext(ctx, "udp", address)
	if err != nil {
		return netip.Addr{}, err
	}
	defer conn.Close()
	local, err := netip.ParseAddrPort(conn.LocalAddr().String())
	return local.Addr(), err
}

// addressesForDatabase returns the source and destination that a PROXY header names to the local database. A client on
// the partner's loopback appears at the partner's address.
func (n pendingClient) addressesForDatabase() (source, destination net.Addr) {
	if ipOf(n.client).IsLoopback() && !ipOf(n.conn.RemoteAddr()).IsLoopback() {
		return n.conn.RemoteAddr(), n.conn.LocalAddr()
	}
	return n.client, n.to
}
