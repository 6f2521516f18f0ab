package gate

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// newCarriers starts the loops. The last carrier is the fallback for connections that they cannot handle.
func newCarriers(g *Gate) ([]carrier, error) {
	var carriers []carrier
	for range g.o.Threads {
		l, err := newLoop(g)
		if err != nil {
			stopAll(carriers)
			return nil, err
		}
		carriers = append(carriers, l)
	}
	return append(carriers, newCopyCarrier(g)), nil
}

// loop is an epoll thread that relays many connections without blocking on any. Unless noted, only its goroutine
// uses the fields.
//
// Events are edge-triggered: the loop remembers readiness until a call shows that it has ended. So a message
// costs one wait, one read and one write.
type loop struct {
	gate   *Gate
	epoll  int
	wakeFD int // an eventfd that wakes the loop

	sockets []*socket // by descriptor
	all     map[*loopRelay]struct{}
	unready []*loopRelay // reused: see serveReady
	ready   []*loopRelay // relays with data left after their turn

	block  []byte   // shared read buffer
	blocks [][]byte // spare blocks, for partial writes
	pipes  []*pipe  // spare pipes

	up, down atomic.Uint64

	mu       sync.Mutex
	commands []command
	closed   bool
	ended    sync.WaitGroup
}

// command is a request to a loop: add a relay, cut a route, resume the relays, or stop.
type command struct {
	relay  *loopRelay
	route  *activeRoute
	resume bool
	stop   bool
}

func newLoop(g *Gate) (*loop, error) {
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create an epoll set: %w", err)
	}
	bell, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		_ = unix.Close(epoll)
		return nil, fmt.Errorf("create an eventfd: %w", err)
	}
	l := &loop{gate: g, epoll: epoll, wakeFD: bell, all: map[*loopRelay]struct{}{}, block: make([]byte, blockSize)}
	event := unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLET, Fd: int32(bell)}
	if err := unix.EpollCtl(epoll, unix.EPOLL_CTL_ADD, bell, &event); err != nil {
		l.closeDescriptors()
		return nil, fmt.Errorf("add an eventfd to an epoll set: %w", err)
	}
	l.ended.Go(l.run)
	return l, nil
}

// startRelay implements carrier for TCP connections.
func (l *loop) startRelay(p *relay) bool {
	client := takeOver(p.client)
	if client < 0 {
		return false
	}
	server := takeOver(p.server)
	if server < 0 {
		_ = unix.Close(client)
		return false
	}
	_ = p.client.Close()
	_ = p.server.Close()
	l.sendCommand(command{relay: newLoopRelay(p, client, server)})
	return true
}

// cutRoute implements carrier.
func (l *loop) cutRoute(w *activeRoute) { l.sendCommand(command{route: w}) }

func (l *loop) resumeRelays() { l.sendCommand(command{resume: true}) }

func (l *loop) stop() {
	l.sendCommand(command{stop: true})
	l.ended.Wait()
}

func (l *loop) byteCounts() (toServers, toClients uint64) { return l.up.Load(), l.down.Load() }

// sendCommand may be called from any goroutine.
func (l *loop) sendCommand(o command) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	l.commands = append(l.commands, o)
	if len(l.commands) == 1 {
		_, _ = unix.Write(l.wakeFD, []byte{1, 0, 0, 0, 0, 0, 0, 0})
	}
}

// maxEvents is the number of sockets served between two checks for commands.
const maxEvents = 128

func (l *loop) run() {
	// A dedicated thread keeps its CPU caches warm.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var events [maxEvents]unix.EpollEvent
	for {
		n, err := eventsNow(l.epoll, events[:])
		if n == 0 && err == nil && len(l.ready) == 0 {
			n, err = unix.EpollWait(l.epoll, events[:], -1)
		}
		if err != nil && !errors.Is(err, unix.EINTR) {
			// The epoll descriptor was closed elsewhere. Continuing would spin.
			panic("gate: wait for events: " + err.Error())
		}
		rung := false
		for i := range max(n, 0) {
			if int(events[i].Fd) == l.wakeFD {
				rung = true
				continue
			}
			if s := l.sockets[events[i].Fd]; s != nil { // nil: closed by an earlier event
				s.recordEvents(events[i].Events)
				l.serveRelay(s.relay)
			}
		}
		l.serveReady()
		if rung && !l.runCommands() {
			return
		}
	}
}

// serveReady continues the relays that reached turnSize.
func (l *loop) serveReady() {
	l.ready, l.unready = l.unready[:0], l.ready
	for _, n := range l.unready {
		n.queued = false
		if !n.closed {
			l.serveRelay(n)
		}
	}
	clear(l.unready)
}

// runCommands runs the queued commands in order. It returns false once the loop has stopped.
func (l *loop) runCommands() bool {
	var bell [8]byte
	_, _ = unix.Read(l.wakeFD, bell[:])
	l.mu.Lock()
	commands := l.commands
	l.commands = nil
	l.mu.Unlock()
	stop := false
	for _, o := range commands {
		switch {
		case o.relay != nil:
			l.addRelay(o.relay)
		case o.route != nil:
			l.cutAll(func(n *loopRelay) bool { return n.route == o.route })
		case o.resume:
			for n := range l.all {
				l.serveRelay(n)
			}
		case o.stop:
			stop = true
		}
	}
	if !stop {
		return true
	}
	l.mu.Lock()
	l.closed = true // only cuts can still arrive
	rest := l.commands
	l.commands = nil
	l.mu.Unlock()
	l.suspendRelays()
	l.cutAll(func(*loopRelay) bool { return true })
	for _, o := range rest {
		if o.relay != nil {
			l.close(o.relay, cutOff)
		}
	}
	l.closeDescriptors()
	return false
}

// closeDescriptors closes the loop's own descriptors.
func (l *loop) closeDescriptors() {
	_ = unix.Close(l.epoll)
	_ = unix.Close(l.wakeFD)
	for _, p := range l.pipes {
		p.close()
	}
	l.pipes = nil
}

// addRelay starts forwarding for a relay.
func (l *loop) addRelay(n *loopRelay) {
	if !n.route.isOpen(l.gate.o.Clock) {
		l.close(n, cutOff)
		return
	}
	for i := range n.ends {
		s := &n.ends[i]
		if s.fd >= len(l.sockets) {
			l.sockets = append(l.sockets, make([]*socket, s.fd+1-len(l.sockets)+maxEvents)...)
		}
		l.sockets[s.fd] = s
		event := unix.EpollEvent{
			Events: unix.EPOLLIN | unix.EPOLLOUT | unix.EPOLLRDHUP | unix.EPOLLET, Fd: int32(s.fd),
		}
		if err := unix.EpollCtl(l.epoll, unix.EPOLL_CTL_ADD, s.fd, &event); err != nil {
			l.close(n, broken)
			return
		}
	}
	l.all[n] = struct{}{}
	l.serveRelay(n)
}

// cutAll resets relays. Client sockets go first, because no response may reach a client; the database side is not
// urgent.
func (l *loop) cutAll(which func(*loopRelay) bool) {
	var doomed []*loopRelay
	for n := range l.all {
		if which(n) {
			doomed = append(doomed, n)
		}
	}
	for _, n := range doomed {
		l.hangUp(&n.ends[clientEnd], cutOff)
	}
	for _, n := range doomed {
		l.close(n, cutOff)
	}
}

// closeReason is the reason why a relay is closed.
type closeReason int

// The reasons for closing a relay.

const (
	stillOpen closeReason = iota // still open
	finished                     // both sides reached EOF
	broken                       // one side failed: the other is reset
	cutOff                       // its route ended
)

// close closes a relay.
func (l *loop) close(n *loopRelay, how closeReason) {
	if n.closed {
		return
	}
	n.closed = true
	delete(l.all, n)
	for i := range n.ends {
		l.hangUp(&n.ends[i], how)
		l.releaseBuffers(&n.flows[i])
	}
	l.gate.relayEnded(n.relay, how == cutOff)
}

// hangUp closes one socket, once.
func (l *loop) hangUp(s *socket, how closeReason) {
	if s.fd < 0 {
		return
	}
	if s.fd < len(l.sockets) && l.sockets[s.fd] == s {
		l.sockets[s.fd] = nil
	}
	if how == finished {
		_ = unix.Close(s.fd)
	} else {
		resetSocket(s.fd)
	}
	s.fd = -1
}

// maxSpares limits the blocks and pipes that a loop keeps for reuse.
const maxSpares = 16

func (l *loop) takeBlock() []byte {
	if n := len(l.blocks); n > 0 {
		b := l.blocks[n-1]
		l.blocks = slices.Delete(l.blocks, n-1, n)
		return b
	}
	return make([]byte, blockSize)
}

func (l *loop) giveBlock(b []byte) {
	if len(l.blocks) < maxSpares {
		l.blocks = append(l.blocks, b[:blockSize])
	}
}
