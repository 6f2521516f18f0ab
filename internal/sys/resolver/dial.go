package resolver

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// nextAddressDelay is the head start of one address before the next is tried too.
const nextAddressDelay = 250 * time.Millisecond

// DialFunc is like [net.Dialer.DialContext].
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// DialTCP is Dial with a plain dialer.
func (r *Resolver) DialTCP(ctx context.Context, address string) (net.Conn, error) {
	return r.Dial(ctx, new(net.Dialer).DialContext, "tcp", address)
}

// Dial connects to the first of a host's known addresses that accepts. Attempts overlap, so a dead address does not
// use up the deadline, and addresses that the refresh finds meanwhile are tried too. Once all have failed, it returns
// the first error without waiting for the refresh. Anything but TCP to a host name goes straight to dial.
func (r *Resolver) Dial(ctx context.Context, dial DialFunc, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || network != "tcp" || !isName(host) {
		return dial(ctx, network, address)
	}
	known, err := r.Lookup(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	current := func() ([]netip.Addr, <-chan struct{}) { return known, nil }
	if r != nil {
		current = func() ([]netip.Addr, <-chan struct{}) { return r.watch(host) }
	}
	result := dialFirst(ctx, current, func(ctx context.Context, ip netip.Addr) (net.Conn, error) {
		return dial(ctx, network, net.JoinHostPort(ip.String(), port))
	})
	if r != nil && result.err == nil {
		r.prefer(host, result.ip)
	}
	return result.conn, result.err
}

// SkipLookup replaces the lookup of a database driver whose dial function calls [Resolver.Dial].
func SkipLookup(_ context.Context, host string) ([]string, error) { return []string{host}, nil }

// attempt is the result of dialing one address.
type attempt struct {
	ip   netip.Addr
	conn net.Conn
	err  error
}

// dialFirst returns the first attempt that succeeds, or else the first that failed. current returns the addresses, and
// a channel that is closed when they may have changed.
func dialFirst(
	ctx context.Context, current func() ([]netip.Addr, <-chan struct{}),
	dial func(context.Context, netip.Addr) (net.Conn, error),
) attempt {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan attempt)
	returned := make(chan struct{})
	defer close(returned)
	try := func(ip netip.Addr) {
		conn, err := dial(ctx, ip)
		select {
		case results <- attempt{ip, conn, err}:
		case <-returned:
			if err == nil {
				_ = conn.Close() // another address was faster
			}
		}
	}
	var tried []netip.Addr
	var firstErr error
	var headStart <-chan time.Time // nil: the next address may be tried now
	for running := 0; ; {
		known, updated := current()
		untried := slices.DeleteFunc(slices.Clone(known), func(ip netip.Addr) bool { return slices.Contains(tried, ip) })
		if len(untried) > 0 && headStart == nil {
			tried = append(tried, untried[0])
			running = running + 1
			headStart = time.After(chooseHeadStart(ctx, len(untried)))
			go try(untried[0])
		}
		if running == 0 {
			return attempt{err: cmp.Or(firstErr, net.ErrClosed)}
		}
		select {
		case result := <-results:
			if result.err == nil {
				return result
			}
			running = running - 1
			firstErr = cmp.Or(firstErr, result.err)
			headStart = nil
		case <-headStart:
			headStart = nil
		case <-updated:
		}
	}
}

// chooseHeadStart leaves each of the untried addresses a share of the time until the deadline.
func chooseHeadStart(ctx context.Context, untried int) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(nextAddressDelay, deadline.Sub(clock.Now())/time.Duration(untried+1))
	}
	return nextAddressDelay
}

// watch returns a name's addresses, and a channel that is closed when its next lookup ends.
func (r *Resolver) watch(host string) ([]netip.Addr, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.useLocked(host)
	return n.addresses, n.updated
}

// prefer moves an address that has accepted a connection to the front.
func (r *Resolver) prefer(host string, ip netip.Addr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := r.useLocked(host); slices.Index(n.addresses, ip) > 0 {
		n.addresses = moveToFront(n.addresses, ip)
		signal(r.unsaved)
	}
}

// Listen calls listen for a host:port. A listener keeps its address, so a name gets a moment to be refreshed; after
// that its last known address is used. Only if there is none, or this machine no longer has it, does listen get the
// name, and wait for the name server.
func Listen[L any](r *Resolver, address string, listen func(address string) (L, error)) (L, error) {
	host, port, err := net.SplitHostPort(address)
	if r == nil || err != nil || !isName(host) {
		return listen(address)
	}
	r.mu.Lock()
	n := r.useLocked(host)
	n.listening = true
	r.mu.Unlock()
	select {
	case <-n.checked:
	case <-time.After(StartupTimeout):
	}
	if known, _ := r.watch(host); len(known) > 0 {
		ip := known[max(0, slices.IndexFunc(known, netip.Addr.Is4))] // as net.Listen chooses
		if l, err := listen(net.JoinHostPort(ip.String(), port)); err == nil {
			return l, nil
		}
	}
	return listen(address)
}
