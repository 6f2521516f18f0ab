// Package admission finds out who connects to a listener, and bounds what one peer can take of it. Whoever takes too
// much is turned away, and nobody else notices. Nodes and agents listen to each other's kind, so it lies beside the
// names in certificates.
package admission

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/proto/identity"
)

// Options say who may come in. Log and Protocols may be left out.
type Options struct {
	Identity  *identity.Keeper
	Accept    identity.Accept // nil: see [identity.Keeper.Server]
	Protocols []string        // of what is spoken after the handshake, the first that the peer knows
	Limits    Limits
	// Late, if not nil, says how late those who are in are served; 0: in time. Newcomers wait for a part of that.
	//
	// Deprecated: the limit on handshakes is enough.
	Late func() time.Duration
	// Sent, if not nil, is called when a host that is in has sent something. It may block, to hold that up.
	//
	// Deprecated: the leader's queue orders the hosts.
	Sent   func(host string)
	Turned func(why string) // is told of everybody who was turned away
	Log    *slog.Logger
}

// Limits say how many connections there may be. Where too many are open the oldest gives way: a peer that has vanished
// leaves dead ones behind, which must not keep it out when it is back.
type Limits struct {
	Shake time.Duration // how long a handshake may take
	// Chance is for how long a peer may be silent in a handshake: of too many the most silent one gives way, and if even
	// that one was heard later, the newcomer has to go. So a crowd of honest peers gets through, one after the other.
	Chance      time.Duration
	ShakesOfOne int // handshakes under way from one address
	Shakes      int // from all
	// OpenOf is how many connections a party may have open; nobody: one address without a certificate.
	OpenOf func(identity.Identity) int
	// Strangers is how many connections there may be without a certificate from all addresses.
	Strangers int
}

// Why somebody was turned away.
const (
	Handshakes      = "handshakes"  // too many under way
	Connections     = "connections" // too many open
	FailedHandshake = "handshake"   // no certificate that is taken, or no TLS at all
	Pings           = "pings"       // more than gRPC allows
	Calls           = "calls"       // too many at once
	Message         = "message"     // too large, or its headers
)

// maxLateDelay bounds the wait that Options.Late causes.
const maxLateDelay = 300 * time.Millisecond

var errCrowded = errors.New("too many connections")

// Listener is a listener whose connections are of type *[Conn].
type Listener struct {
	net.Listener
	o Options

	accepted chan accepted
	closing  chan struct{}
	over     chan struct{} // has room for one: a handshake is
	cpus     cpuSlots
	work     sync.WaitGroup // the goroutine that accepts, and handshakes

	mu      sync.Mutex
	begun   bool
	closed  bool
	tell    reporter
	shaking connections
	open    connections
}

type accepted struct {
	conn net.Conn
	err  error
}

// Listen admits by limits whoever connects to a listener.
func Listen(l net.Listener, o Options) *Listener {
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return &Listener{Listener: l, o: o, accepted: make(chan accepted), closing: make(chan struct{}),
		over: make(chan struct{}, 1), cpus: newCPUSlots(), tell: reporter{turned: o.Turned, log: o.Log}}
}

// Conn is a connection that was let in.
type Conn struct {
	net.Conn
	Info  identity.Info // Info.Peer is nobody: it has shown no certificate
	leave func()
	away  func(why string, err error)
}

// Close implements net.Conn.
func (g *Conn) Close() error {
	g.leave()
	return g.Conn.Close()
}

// Accept returns the next connection that was let in. The first call begins to accept, so that a listener that nobody
// uses holds none.
func (l *Listener) Accept() (net.Conn, error) {
	l.mu.Lock()
	if !l.begun && !l.closed {
		l.begun = true
		l.work.Go(l.listen)
	}
	l.mu.Unlock()
	select {
	case a := <-l.accepted:
		return a.conn, a.err
	case <-l.closing:
		return nil, net.ErrClosed
	}
}

// listen hands errors on too: whoever accepts waits a while after one, and this goroutine with it.
func (l *Listener) listen() {
	for l.waitForHandshakeSlot() {
		raw, err := l.Listener.Accept()
		switch {
		case err == nil:
			l.receive(raw)
		case !l.hand(accepted{err: err}):
			return
		}
	}
}

// hand gives something to whoever accepts; false: nobody will any more.
func (l *Listener) hand(a accepted) bool {
	select {
	case l.accepted <- a:
		return true
	case <-l.closing:
		return false
	}
}

// receive begins to find out who has connected. It counts the connection before the next one is accepted.
func (l *Listener) receive(bare net.Conn) {
	limits, raw := l.o.Limits, newSilenceConn(bare, l.cpus)
	shaking := &entry{raw: raw, idle: raw.silence,
		places: addresses(raw.RemoteAddr(), limits.ShakesOfOne, limits.Shakes)}
	if l.enter(&l.shaking, shaking, limits.Chance, Handshakes) {
		l.work.Go(func() { l.shake(raw, shaking) })
	}
}

// shake finds out who it is, and lets him in.
func (l *Listener) shake(raw *silenceConn, shaking *entry) {
	limits := l.o.Limits
	if l.o.Late != nil {
		time.Sleep(min(l.o.Late()/6, maxLateDelay))
	}
	conn, info, err := l.o.Identity.Server(raw, limits.Shake, l.o.Accept, l.o.Protocols...)
	raw.releaseCPU()
	there := l.leave(&l.shaking, shaking)
	select {
	case l.over <- struct{}{}:
	default:
	}
	if err != nil {
		if there { // else it has been counted when it had to give way
			l.away(raw, FailedHandshake, err)
		}
		return
	}
	if host := info.Peer.Name; info.Peer.Kind == identity.Host && l.o.Sent != nil {
		raw.sent = func() { l.o.Sent(host) }
	}
	raw.in.Store(true)
	open := &entry{raw: raw, idle: raw.age, places: []place{{info.Peer.URI().String(), limits.OpenOf(info.Peer)}}}
	if info.Peer.IsZero() {
		open.places = addresses(raw.RemoteAddr(), limits.OpenOf(info.Peer), limits.Strangers)
	}
	if !there || !l.enter(&l.open, open, 0, Connections) {
		_ = conn.Close()
		return
	}
	g := &Conn{Conn: conn, Info: info, leave: func() { l.leave(&l.open, open) },
		away: func(why string, err error) { l.away(raw, why, err) }}
	if !l.hand(accepted{conn: g}) {
		_ = errors.Join(raw.Close(), g.Close()) // without a farewell: the other side may not read it
	}
}

// enter takes a connection in, and closes those that have to give way to it, or it.
func (l *Listener) enter(c *connections, e *entry, chance time.Duration, why string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		_ = e.raw.Close() // Close has not seen it
		return false
	}
	out, ok := c.enter(e, clock.Now(), chance)
	if !ok {
		out = append(out, e)
	}
	for _, other := range out {
		_ = other.raw.Close() // whoever uses it learns of it
		l.tell.away(other.raw, why, fmt.Errorf("%s: %w", other.places[0].name, errCrowded))
	}
	return ok
}

// leave says whether the connection was there still, or had to give way.
func (l *Listener) leave(c *connections, e *entry) (there bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return c.leave(e)
}

func (l *Listener) away(raw net.Conn, reason string, why error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.tell.away(raw, reason, why)
	}
}

// Close ends handshakes that are under way. Connections that were accepted belong to whoever accepted them.
func (l *Listener) Close() error {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil
	}
	l.closed = true
	close(l.closing)
	l.shaking.each(func(e *entry) { _ = e.raw.Close() })
	l.mu.Unlock()
	err := l.Listener.Close()
	l.work.Wait()
	return err
}
