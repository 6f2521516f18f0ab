// Package raftstoretest simulates a network and disks in virtual time (testing/synctest): named hosts, one-way
// partitions (cuts), hosts that vanish, and disks that hang or fail.
//
// The network works with anything that takes a net.Listener and a dial function, so a whole witness can run on
// it: Raft through Host.Stream, gRPC through Host.Listen and Host.Dial.
//
// It behaves like TCP where that matters to a protocol. Data sent across a cut is buffered, and arrives when the
// cut heals, however late. The endpoints notice a cut only through their deadlines. Opening a connection requires
// both directions to work.
package raftstoretest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// Network connects hosts. Create it inside the synctest bubble, and close its users before the bubble ends.
type Network struct {
	mu        sync.Mutex
	latency   time.Duration
	cut       map[link]bool
	isolated  map[string]bool
	blocked   map[string]bool      // by address
	listeners map[string]*listener // by address
	conns     map[*conn]struct{}   // both ends of each connection
	changed   chan struct{}        // closed when a cut or a listener changes
}

// link is one direction between two hosts.
type link struct{ from, to string }

// NewNetwork returns a network without hosts and with zero latency.
func NewNetwork() *Network {
	return &Network{
		cut:       make(map[link]bool),
		isolated:  make(map[string]bool),
		blocked:   make(map[string]bool),
		listeners: make(map[string]*listener),
		conns:     make(map[*conn]struct{}),
		changed:   make(chan struct{}),
	}
}

// SetLatency sets the delay of all data sent from now on.
func (n *Network) SetLatency(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.latency = d
}

// Cut blocks traffic from one host to another until Heal. The opposite direction keeps working.
func (n *Network) Cut(from, to string) { n.applyChange(func() { n.cut[link{from, to}] = true }) }

// Heal ends a cut of this direction.
func (n *Network) Heal(from, to string) { n.applyChange(func() { delete(n.cut, link{from, to}) }) }

// CutBoth cuts both directions between two hosts.
func (n *Network) CutBoth(a, b string) { n.Cut(a, b); n.Cut(b, a) }

// HealBoth heals both directions between two hosts.
func (n *Network) HealBoth(a, b string) { n.Heal(a, b); n.Heal(b, a) }

// Isolate cuts the host from all others, in both directions, until Rejoin.
func (n *Network) Isolate(host string) { n.applyChange(func() { n.isolated[host] = true }) }

// Rejoin ends Isolate. Single cuts stay.
func (n *Network) Rejoin(host string) { n.applyChange(func() { delete(n.isolated, host) }) }

// BlockPort drops inbound traffic to an address, like a firewall, until HealAll. The host's outbound connections
// keep working.
func (n *Network) BlockPort(address string) { n.applyChange(func() { n.blocked[address] = true }) }

// HealAll ends every cut.
func (n *Network) HealAll() {
	n.applyChange(func() { clear(n.cut); clear(n.isolated); clear(n.blocked) })
}

// Reset breaks every connection of the host, as a restart would: reads and writes fail, and data in flight is
// lost.
func (n *Network) Reset(host string) {
	n.applyChange(func() {
		for c := range n.conns {
			if c.in.link.to == host || c.in.link.from == host {
				// It stays listed until it is closed: its readers are woken by a later Rejoin too.
				c.in.reset, c.in.queue, c.in.held = true, nil, 0
			}
		}
	})
}

// applyChange changes the network and wakes all waiters.
func (n *Network) applyChange(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		defer c.in.changed.Broadcast()
	}
	change()
	n.wakeWaiters()
}

func (n *Network) wakeWaiters() {
	close(n.changed)
	n.changed = make(chan struct{})
}

func (n *Network) isCut(l link) bool {
	if l.from == l.to {
		return false
	}
	return n.cut[l] || n.isolated[l.from] || n.isolated[l.to]
}

// Host returns the host of that name.
func (n *Network) Host(name string) *Host { return &Host{network: n, name: name} }

// Host is one machine on the network.
type Host struct {
	network *Network
	name    string
}

// Name returns the host's name.
func (h *Host) Name() string { return h.name }

// Listen listens on a port of the host. The address is "name:port".
func (h *Host) Listen(port int) (net.Listener, error) { return h.listen(port) }

func (h *Host) listen(port int) (*listener, error) {
	n := h.network
	l := &listener{
		network: n,
		address: address(fmt.Sprintf("%s:%d", h.name, port)),
		waiting: make(chan net.Conn, 256),
		closed:  make(chan struct{}),
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[string(l.address)] != nil {
		return nil, &net.OpError{Op: "listen", Net: "mem", Addr: l.address, Err: syscall.EADDRINUSE}
	}
	n.listeners[string(l.address)] = l
	n.wakeWaiters()
	return l, nil
}

// Dial connects from this host to an address. It blocks while the link is cut.
func (h *Host) Dial(ctx context.Context, to string) (net.Conn, error) {
	c, err := h.dial(ctx, to)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "mem", Addr: address(to), Err: err}
	}
	return c, nil
}

func (h *Host) dial(ctx context.Context, to string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(to)
	if err != nil {
		return nil, err
	}
	n := h.network
	there, back := link{h.name, host}, link{host, h.name}
	for {
		n.mu.Lock()
		changed, roundTrip := n.changed, 2*n.latency
		blocked := n.isCut(there) || n.isCut(back) || n.blocked[to]
		if !blocked && roundTrip == 0 {
			defer n.mu.Unlock()
			return n.connectLocked(there, to)
		}
		n.mu.Unlock()
		if blocked {
			select {
			case <-changed:
				continue
			case <-ctx.Done():
				return nil, dialError(ctx)
			}
		}
		select {
		case <-time.After(roundTrip):
		case <-ctx.Done():
			return nil, dialError(ctx)
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		return n.connectLocked(there, to)
	}
}

// dialError returns a dial timeout error in the form that package net uses.
func dialError(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return os.ErrDeadlineExceeded
	}
	return ctx.Err()
}

// connectLocked creates both ends of a connection. The caller holds n.mu.
func (n *Network) connectLocked(there link, to string) (net.Conn, error) {
	l := n.listeners[to]
	if l == nil {
		return nil, syscall.ECONNREFUSED
	}
	from := address(there.from + ":0")
	out, back := newHalf(n, there), newHalf(n, link{there.to, there.from})
	out.server = to
	dialled := &conn{local: from, remote: l.address, in: back, out: out}
	accepted := &conn{local: l.address, remote: from, in: out, out: back}
	select {
	case l.waiting <- accepted:
	default:
		return nil, syscall.ECONNREFUSED
	}
	n.conns[dialled], n.conns[accepted] = struct{}{}, struct{}{}
	return dialled, nil
}

// Stream is a raftstore.StreamLayer on a port of a host.
type Stream struct {
	net.Listener
	host *Host
}

// Stream listens on a port of the host, for raftstore.Options.
func (h *Host) Stream(port int) (*Stream, error) {
	l, err := h.listen(port)
	if err != nil {
		return nil, err
	}
	return &Stream{Listener: l, host: h}, nil
}

// Dial connects from the stream's host.
func (s *Stream) Dial(to string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.host.Dial(ctx, to)
}

type listener struct {
	network *Network
	address address
	waiting chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.waiting:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close also closes the connections that were not accepted yet.
func (l *listener) Close() error {
	l.once.Do(func() {
		l.network.mu.Lock()
		delete(l.network.listeners, string(l.address))
		l.network.mu.Unlock()
		close(l.closed)
		for {
			select {
			case c := <-l.waiting:
				_ = c.Close()
			default:
				return
			}
		}
	})
	return nil
}

func (l *listener) Addr() net.Addr { return l.address }

type address string

func (address) Network() string  { return "mem" }
func (a address) String() string { return string(a) }
