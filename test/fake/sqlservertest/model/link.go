package model

import (
	"bufio"
	"encoding/gob"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// This file has the link between two instances: one TCP connection, dialed by either side, that carries messages
// and a ping every Options.Ping. The link is lost when the connection closes, or when nothing arrives for its
// users' shortest timeout plus one ping interval. Messages of a lost link are never delivered later.

// link is an open connection to a peer. Its fields belong to the loop, except the outbox.
type link struct {
	peer         string
	name         string // @@SERVERNAME there
	role         string // of its endpoint
	mine         bool   // dialled from here
	conn         net.Conn
	lastReceived time.Time
	closed       chan struct{}
	box          *outbox
}

// outbox is the writer's send queue. It is unbounded, so that the loop never blocks on a socket.
type outbox struct {
	mutex sync.Mutex
	queue []queued
	ready chan struct{}
}

type queued struct {
	at time.Time
	m  message
}

func (o *outbox) put(m message) {
	o.mutex.Lock()
	o.queue = append(o.queue, queued{clock.Now(), m})
	o.mutex.Unlock()
	select {
	case o.ready <- struct{}{}:
	default:
	}
}

func (o *outbox) take() (queued, bool) {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	if len(o.queue) == 0 {
		return queued{}, false
	}
	q := o.queue[0]
	o.queue = o.queue[1:]
	return q, true
}

// findLink returns the open link to a peer, nil if there is none.
func (i *Instance) findLink(peer string) *link { return i.links[peer] }

// send queues a message for a peer; without a link it is dropped.
func (i *Instance) send(peer string, m message) {
	if l := i.links[peer]; l != nil {
		l.box.put(m)
	}
}

// listen opens the endpoint.
func (i *Instance) listen() error {
	at := i.bound
	if at == "" {
		at = i.options.Endpoint
	}
	listener, err := net.Listen("tcp", at)
	if err != nil {
		return err
	}
	i.listener, i.bound = listener, listener.Addr().String()
	for _, s := range i.sessions {
		s.reconnectAt = clock.Now().Add(i.options.Behavior.ReconnectDelay)
	}
	go i.acceptLoop(listener)
	return nil
}

// linksDelayed reports whether the instance, or its endpoint, has started too recently to have links.
func (i *Instance) linksDelayed(at time.Time) bool {
	return at.Sub(i.started) < i.options.Quiet ||
		slices.ContainsFunc(i.sessions, func(s *session) bool { return at.Before(s.reconnectAt) })
}

// acceptLoop runs on a goroutine of its own until the listener is closed.
func (i *Instance) acceptLoop(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		go i.acceptHello(conn)
	}
}

// newHello introduces this endpoint to a peer. It may be called outside the loop.
func (i *Instance) newHello(peer string) hello {
	return hello{
		From: i.EndpointAddress(), To: peer, Name: i.options.Name, Role: i.endpointRole(), Credential: i.credential(),
	}
}

// acceptHello reads the hello of an incoming connection.
func (i *Instance) acceptHello(conn net.Conn) {
	if !i.trackConn(conn) {
		return
	}
	in, out := gob.NewDecoder(bufio.NewReader(conn)), gob.NewEncoder(conn)
	var h hello
	_ = conn.SetDeadline(clock.Now().Add(dialLimit))
	if err := in.Decode(&h); err != nil {
		i.dropConn(conn)
		return
	}
	i.waitWhileCut(h.From, i.dead)
	if i.isCut(h.From) {
		i.parkConn(h.From, conn)
		return
	}
	answer := func() bool {
		err := out.Encode(i.newHello(h.From))
		_ = conn.SetDeadline(time.Time{})
		return err == nil
	}
	i.post(func() { i.adoptLink(h, conn, in, out, false, answer) })
}

const dialLimit = 5 * time.Second

// dialPeer opens a link to a peer; it runs on a goroutine of its own.
func (i *Instance) dialPeer(peer string) {
	failed := func() { i.post(func() { delete(i.dialing, peer) }) }
	conn, err := net.DialTimeout("tcp", peer, dialLimit)
	if err != nil || !i.trackConn(conn) {
		failed()
		return
	}
	in, out := gob.NewDecoder(bufio.NewReader(conn)), gob.NewEncoder(conn)
	_ = conn.SetDeadline(clock.Now().Add(dialLimit))
	err = out.Encode(i.newHello(peer))
	var h hello
	if err == nil {
		err = in.Decode(&h)
	}
	_ = conn.SetDeadline(time.Time{})
	if err != nil || i.isCut(peer) {
		i.dropConn(conn)
		failed()
		return
	}
	h.From = peer // the local name for the peer
	i.post(func() {
		delete(i.dialing, peer)
		i.adoptLink(h, conn, in, out, true, nil)
	})
}

// adoptLink makes a connection the link to a peer. If both sides dialed simultaneously, the lower address wins.
func (i *Instance) adoptLink(
	h hello, conn net.Conn, in *gob.Decoder, out *gob.Encoder, mine bool, answer func() bool,
) {
	old := i.links[h.From]
	low := i.advertise < h.From
	switch {
	case i.stopped || i.listener == nil || i.linksDelayed(clock.Now()) || !i.admitsPeer(h.Credential):
		i.dropConn(conn)
		return
	case mine && old != nil && !low:
		i.dropConn(conn)
		return
	case !mine && low && (i.dialing[h.From] || old != nil && clock.Since(old.lastReceived) < 2*i.options.Ping):
		i.dropConn(conn)
		return
	}
	if old != nil {
		i.closeLink(old)
	}
	if answer != nil && !answer() {
		i.dropConn(conn)
		return
	}
	l := &link{
		peer: h.From, name: h.Name, role: h.Role, mine: mine, conn: conn, lastReceived: clock.Now(),
		closed: make(chan struct{}),
		box:    &outbox{ready: make(chan struct{}, 1)},
	}
	i.links[h.From] = l
	go i.readLoop(l, in)
	go i.writeLoop(l, out)
	i.mirroringLinked(h.From)
	i.groups.handleLinkUp(h.From)
}

// readLoop passes incoming messages to the loop, in order.
func (i *Instance) readLoop(l *link, in *gob.Decoder) {
	for {
		var m message
		err := in.Decode(&m)
		i.waitWhileCut(l.peer, l.closed)
		at := clock.Now()
		if err != nil {
			i.post(func() {
				if i.links[l.peer] == l {
					i.closeLink(l)
				}
			})
			return
		}
		i.post(func() {
			if i.links[l.peer] != l {
				return
			}
			l.lastReceived = at
			switch m.Kind {
			case kindPing:
			case kindGroup:
				i.groups.handleMessage(l.peer, m)
			default:
				i.mirroringReceived(l.peer, m)
			}
		})
	}
}

// writeLoop sends the queued messages, subject to injected faults.
func (i *Instance) writeLoop(l *link, out *gob.Encoder) {
	for {
		q, ok := l.box.take()
		if !ok {
			select {
			case <-l.box.ready:
				continue
			case <-l.closed:
				return
			}
		}
		for {
			knob, changed := i.knobs.peer(l.peer)
			left := knob.delay - clock.Since(q.at)
			if !knob.out && left <= 0 {
				break
			}
			var timer <-chan time.Time
			if left > 0 {
				timer = time.After(left)
			}
			select {
			case <-changed:
			case <-timer:
			case <-l.closed:
				return
			}
		}
		if err := out.Encode(q.m); err != nil {
			return // the reader detects and reports the failure
		}
	}
}

// waitWhileCut blocks while incoming traffic from a peer is cut.
func (i *Instance) waitWhileCut(peer string, closed <-chan struct{}) {
	for {
		knob, changed := i.knobs.peer(peer)
		if !knob.in {
			return
		}
		select {
		case <-changed:
		case <-closed:
			return
		}
	}
}

// isCut reports whether the link to a peer is cut in either direction.
func (i *Instance) isCut(peer string) bool {
	knob, _ := i.knobs.peer(peer)
	return knob.in || knob.out
}

// closeLink closes a link and notifies its users.
func (i *Instance) closeLink(l *link) {
	delete(i.links, l.peer)
	close(l.closed)
	if i.isCut(l.peer) {
		i.parkConn(l.peer, l.conn)
	} else {
		i.dropConn(l.conn)
	}
	i.mirroringLost(l.peer)
	i.groups.handleLinkDown(l.peer)
}

// parkConn keeps the connection of a cut link open, because the peer would notice a close.
func (i *Instance) parkConn(peer string, conn net.Conn) {
	i.sockets.Lock()
	defer i.sockets.Unlock()
	if i.open != nil {
		i.open[conn] = peer
	}
}

// trackConn notes an open connection, so that Crash closes it; false, with the connection closed, after Crash.
func (i *Instance) trackConn(conn net.Conn) bool {
	i.sockets.Lock()
	defer i.sockets.Unlock()
	if i.open == nil {
		resetConn(conn)
		return false
	}
	i.open[conn] = ""
	return true
}

// dropConn closes a connection; the other side sees a reset.
func (i *Instance) dropConn(conn net.Conn) {
	i.sockets.Lock()
	delete(i.open, conn)
	i.sockets.Unlock()
	resetConn(conn)
}

// closeParked closes the parked connections of links that are no longer cut.
func (i *Instance) closeParked() {
	i.sockets.Lock()
	defer i.sockets.Unlock()
	for conn, peer := range i.open {
		if peer != "" && !i.isCut(peer) {
			delete(i.open, conn)
			resetConn(conn)
		}
	}
}

func (i *Instance) dropAll() {
	i.sockets.Lock()
	defer i.sockets.Unlock()
	for conn := range i.open {
		resetConn(conn)
	}
	i.open = nil
}

func resetConn(conn net.Conn) {
	if c, ok := conn.(interface{ SetLinger(sec int) error }); ok {
		_ = c.SetLinger(0)
	}
	_ = conn.Close()
}

// tickLinks sends pings, closes links that timed out, and dials missing ones.
func (i *Instance) tickLinks(at time.Time) {
	i.closeParked()
	if i.listener == nil || i.linksDelayed(at) {
		return
	}
	wanted := i.groups.wantedPeers()
	if wanted == nil {
		wanted = map[string]time.Duration{}
	}
	dialled := map[string]bool{}
	for peer := range wanted {
		dialled[peer] = true
	}
	i.mirroringPeers(func(peer string, timeout time.Duration, dial bool) {
		if was, ok := wanted[peer]; !ok || timeout < was {
			wanted[peer] = timeout
		}
		dialled[peer] = dialled[peer] || dial
	})
	due := at.Sub(i.pinged) >= i.options.Ping
	for peer, l := range i.links {
		timeout, ok := wanted[peer]
		switch {
		case ok && at.Sub(l.lastReceived) > timeout+i.options.Ping:
			i.closeLink(l)
		case due:
			l.box.put(message{Kind: kindPing})
		}
	}
	if due {
		i.pinged = at
	}
	for peer := range dialled {
		if i.links[peer] == nil && !i.dialing[peer] && !i.isCut(peer) && peer != i.advertise {
			i.dialing[peer] = true
			go i.dialPeer(peer)
		}
	}
}
