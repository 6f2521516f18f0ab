// Package connlimit authenticates incoming connections and limits them per peer, so that one peer cannot affect
// the others. Nodes and agents both use it.
//
// Load alone never refuses a connection. A retry would cost another handshake, so agents wait in the listen backlog. At
// the limit of handshakes the longest idle one is dropped, because dropping the oldest would let reconnecting agents
// evict each other. Among established connections the oldest is dropped, so that stale ones cannot lock a host out.
package connlimit

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Options configure a Listener. Log and Protocols are optional.
type Options struct {
	Identity  *identity.Keeper
	Accept    identity.Accept // nil: see [identity.Keeper.Server]
	Protocols []string        // ALPN protocols, in order of preference
	Limits    Limits
	Turned    func(why string) // called for each rejection
	Log       *slog.Logger
}

// Limits bound the number of connections. At a limit the oldest is evicted, so that the dead connections of a
// crashed peer do not lock it out.
type Limits struct {
	Shake time.Duration // handshake timeout
	// Chance is how long a handshake may be idle before it can be evicted. At the limit the longest idle one is
	// evicted; if none has been idle this long, the new connection is rejected. So a reconnect storm still makes
	// progress.
	Chance      time.Duration
	ShakesOfOne int // concurrent handshakes from one address
	Shakes      int // concurrent handshakes in total
	// OpenOf returns the connection limit of an identity. The zero identity stands for one address without a
	// certificate.
	OpenOf func(identity.Identity) int
	// Strangers limits the total number of connections without a certificate.
	Strangers int
}

// Reasons for rejections.
const (
	Handshakes      = "handshakes"  // too many in progress
	Connections     = "connections" // too many open
	FailedHandshake = "handshake"   // no acceptable certificate, or no TLS
	Pings           = "pings"       // more than gRPC allows
	Calls           = "calls"       // too many at once
	Message         = "message"     // message or headers too large
)

var errTooManyConns = errors.New("too many connections")

// Listener is a listener whose connections are of type *[Conn].
type Listener struct {
	net.Listener
	o Options

	accepted      chan accepted
	closing       chan struct{}
	handshakeDone chan struct{} // signals a finished handshake; capacity 1
	cpus          cpuSlots
	work          sync.WaitGroup // the accept loop and the handshakes

	mu         sync.Mutex
	started    bool
	closed     bool
	rejections reporter
	handshakes connections
	open       connections
}

type accepted struct {
	conn net.Conn
	err  error
}

// Listen wraps l with TLS handshakes and connection limits.
func Listen(l net.Listener, o Options) *Listener {
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return &Listener{Listener: l, o: o, accepted: make(chan accepted), closing: make(chan struct{}),
		handshakeDone: make(chan struct{}, 1), cpus: newCPUSlots(), rejections: reporter{onReject: o.Turned, log: o.Log}}
}

// Conn is an admitted connection.
type Conn struct {
	net.Conn
	Info    identity.Info // Info.Peer is zero if the peer sent no certificate
	release func()
	reject  func(why string, err error)
}

// Close implements net.Conn.
func (g *Conn) Close() error {
	g.release()
	return g.Conn.Close()
}

// Accept returns the next admitted connection. The first call starts the accept loop, so an unused listener holds
// no connections.
func (l *Listener) Accept() (net.Conn, error) {
	l.mu.Lock()
	if !l.started && !l.closed {
		l.started = true
		l.work.Go(l.acceptLoop)
	}
	l.mu.Unlock()
	select {
	case a := <-l.accepted:
		return a.conn, a.err
	case <-l.closing:
		return nil, net.ErrClosed
	}
}

// acceptLoop passes errors to Accept too, so the caller's backoff also slows this loop.
func (l *Listener) acceptLoop() {
	for l.waitForHandshakeSlot() {
		raw, err := l.Listener.Accept()
		switch {
		case err == nil:
			l.startHandshake(raw)
		case !l.deliverAccepted(accepted{err: err}):
			return
		}
	}
}

// deliverAccepted passes a result to Accept. It returns false if the listener is closed.
func (l *Listener) deliverAccepted(a accepted) bool {
	select {
	case l.accepted <- a:
		return true
	case <-l.closing:
		return false
	}
}

// startHandshake counts a connection before the next is accepted, and authenticates it in the background.
func (l *Listener) startHandshake(bare net.Conn) {
	limits := l.o.Limits
	raw := newSilenceConn(bare, l.cpus)
	shaking := &entry{raw: raw, idle: raw.idleTime,
		quotas: addressQuotas(raw.RemoteAddr(), limits.ShakesOfOne, limits.Shakes)}
	if l.admitConn(&l.handshakes, shaking, limits.Chance, Handshakes) {
		l.work.Go(func() { l.runHandshake(raw, shaking) })
	}
}

// runHandshake authenticates and admits a peer.
func (l *Listener) runHandshake(raw *idleConn, shaking *entry) {
	limits := l.o.Limits
	conn, info, err := l.o.Identity.Server(raw, limits.Shake, l.o.Accept, l.o.Protocols...)
	raw.releaseCPU()
	present := l.removeConn(&l.handshakes, shaking)
	select {
	case l.handshakeDone <- struct{}{}:
	default:
	}
	if err != nil {
		if present { // otherwise it was counted on eviction
			l.reportRejection(raw, FailedHandshake, err)
		}
		return
	}
	raw.admitted.Store(true)
	open := &entry{raw: raw, idle: raw.age, quotas: []quota{{info.Peer.URI().String(), limits.OpenOf(info.Peer)}}}
	if info.Peer.IsZero() {
		open.quotas = addressQuotas(raw.RemoteAddr(), limits.OpenOf(info.Peer), limits.Strangers)
	}
	if !present || !l.admitConn(&l.open, open, 0, Connections) {
		_ = conn.Close()
		return
	}
	g := &Conn{Conn: conn, Info: info, release: func() { l.removeConn(&l.open, open) },
		reject: func(why string, err error) { l.reportRejection(raw, why, err) }}
	if !l.deliverAccepted(accepted{conn: g}) {
		_ = errors.Join(raw.Close(), g.Close()) // no close_notify: the peer may not be reading
	}
}

// admitConn adds a connection and closes those that it evicts, or closes it if there is no room.
func (l *Listener) admitConn(c *connections, e *entry, minIdle time.Duration, why string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		_ = e.raw.Close() // Close has not seen it
		return false
	}
	out, ok := c.addAndEvict(e, clock.Now(), minIdle)
	if !ok {
		out = append(out, e)
	}
	for _, other := range out {
		_ = other.raw.Close() // its user gets an error
		l.rejections.reportRejection(other.raw, why, fmt.Errorf("%s: %w", other.quotas[0].name, errTooManyConns))
	}
	return ok
}

// removeConn returns false if the connection was already evicted.
func (l *Listener) removeConn(c *connections, e *entry) (present bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return c.remove(e)
}

func (l *Listener) reportRejection(raw net.Conn, reason string, why error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.rejections.reportRejection(raw, reason, why)
	}
}

// Close aborts the handshakes in progress. It leaves accepted connections open.
func (l *Listener) Close() error {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil
	}
	l.closed = true
	close(l.closing)
	l.handshakes.forEach(func(e *entry) { _ = e.raw.Close() })
	l.mu.Unlock()
	err := l.Listener.Close()
	l.work.Wait()
	return err
}
