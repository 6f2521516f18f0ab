package gate

import (
	"errors"

	"golang.org/x/sys/unix"
)

const (
	// blockSize is the size of one read. A flow that fills a block is treated as a stream and switches to splice.
	blockSize = 32 << 10
	// spliceSize is the size of one splice. It bounds the data delivered late if the process is paused between the
	// clock check and the call.
	spliceSize = 256 << 10
	// turnSize is how much one flow may move before others get their turn.
	turnSize = 1 << 20
)

// loopRelay is a relay handled by an epoll loop.
type loopRelay struct {
	*relay
	ends   [2]socket // indexed by clientEnd, serverEnd
	flows  [2]flow   // indexed by source end
	queued bool      // in loop.ready
	closed bool
}

const (
	clientEnd = iota
	serverEnd
)

// socket is one end of a relay, with its epoll state.
type socket struct {
	fd       int // -1: closed
	relay    *loopRelay
	readable bool
	writable bool
	lastRead bool // the peer has shut down: read until EOF, no further event will come
	broken   bool
}

// flow is one direction of a relay.
type flow struct {
	block    []byte // backing buffer of rest; usually nil
	rest     []byte // read and not yet written
	borrowed bool   // rest points into the loop's block, until the end of the turn
	pipe     *pipe  // held while streaming
	piped    int    // bytes in pipe
	stream   bool   // the last read was large
	ended    bool   // the source reached EOF
	shut     bool   // the EOF was forwarded
}

func newLoopRelay(p *relay, client, server int) *loopRelay {
	n := &loopRelay{relay: p}
	n.ends[clientEnd] = socket{fd: client, relay: n, readable: true, writable: true}
	n.ends[serverEnd] = socket{fd: server, relay: n, readable: true, writable: true}
	n.flows[clientEnd].rest = p.first
	// Only their descriptors remain.
	p.client = nil
	p.server = nil
	p.first = nil
	return n
}

// recordEvents updates the state from an epoll event mask.
func (s *socket) recordEvents(events uint32) {
	s.broken = s.broken || events&unix.EPOLLERR != 0
	s.lastRead = s.lastRead || events&(unix.EPOLLRDHUP|unix.EPOLLHUP) != 0
	s.readable = s.readable || events&(unix.EPOLLIN|unix.EPOLLRDHUP|unix.EPOLLHUP) != 0
	s.writable = s.writable || events&(unix.EPOLLOUT|unix.EPOLLHUP) != 0
}

// serveRelay forwards a relay's available data, up to turnSize in each direction.
func (l *loop) serveRelay(n *loopRelay) {
	for i := range n.flows {
		if n.ends[i].broken {
			l.close(n, broken)
			return
		}
		more, how := l.moveBytes(n, i)
		if how != stillOpen {
			l.close(n, how)
			return
		}
		if more && !n.queued {
			n.queued = true
			l.ready = append(l.ready, n)
		}
	}
	if n.flows[clientEnd].shut && n.flows[serverEnd].shut {
		l.close(n, finished)
	}
}

// moveBytes forwards data from one end until a socket would block or the turn is used up. In the latter case more
// is true.
func (l *loop) moveBytes(n *loopRelay, end int) (more bool, how closeReason) {
	f := &n.flows[end]
	from := &n.ends[end]
	to := &n.ends[1-end]
	for moved := 0; moved < turnSize; {
		switch {
		case f.hasPending():
			if !to.writable || (end == serverEnd && n.route.withheld.Load().covers(n.relay)) {
				l.savePending(f)
				return false, stillOpen
			}
			// The process may be paused between this check and the call in writeOnce. Only the data of that one call
			// is then delivered late.
			if !n.route.isOpen(l.gate.o.Clock) {
				return false, cutOff
			}
			sent, err := f.writeOnce(to)
			if err != nil {
				return false, broken
			}
			moved += sent
			l.countBytes(end, sent)
		case f.ended:
			l.releaseBuffers(f)
			return false, f.forwardEOF(to)
		case !to.writable:
			return false, stillOpen
		case !from.readable:
			l.releaseBuffers(f)
			return false, stillOpen
		default:
			if err := l.readOnce(f, from); err != nil {
				return false, broken
			}
		}
	}
	l.savePending(f)
	return true, stillOpen
}

func (f *flow) hasPending() bool { return len(f.rest) > 0 || f.piped > 0 }

// readOnce reads once, into the loop's block or, for a stream, into a pipe.
func (l *loop) readOnce(f *flow, from *socket) error {
	if f.stream && f.pipe == nil {
		f.pipe = l.takePipe()
	}
	if f.stream && f.pipe != nil {
		return f.splice(from)
	}
	l.dropBlock(f)
	got, err := readNow(from.fd, l.block)
	switch {
	case err != nil:
		return from.readFailed(err)
	case got == 0:
		f.ended = true
		return nil
	}
	f.rest = l.block[:got]
	f.borrowed = true
	f.stream = got == len(l.block)
	// A short read has drained the socket, and new data will raise an event. An EOF that is already pending will
	// not.
	from.readable = f.stream || from.lastRead
	return nil
}

// splice fills the empty pipe.
func (f *flow) splice(from *socket) error {
	got, err := spliceNow(from.fd, f.pipe.in, spliceSize)
	switch {
	case err != nil:
		f.stream = false
		return from.readFailed(err)
	case got == 0:
		f.ended = true
		return nil
	}
	f.piped = got
	f.stream = got >= blockSize
	return nil
}

// readFailed returns the error of a read, or nil if the read would have blocked.
func (s *socket) readFailed(err error) error {
	if errors.Is(err, unix.EAGAIN) {
		s.readable = false
		return nil
	}
	if errors.Is(err, unix.EINTR) {
		return nil
	}
	return err
}

// writeOnce writes the flow's pending data with one system call.
func (f *flow) writeOnce(to *socket) (sent int, err error) {
	if len(f.rest) > 0 {
		if sent, err = writeNow(to.fd, f.rest); err == nil {
			f.rest = f.rest[sent:]
			return sent, nil
		}
	} else if sent, err = spliceNow(f.pipe.out, to.fd, f.piped); err == nil {
		f.piped -= sent
		return sent, nil
	}
	if errors.Is(err, unix.EAGAIN) {
		to.writable = false
		return 0, nil
	}
	if errors.Is(err, unix.EINTR) {
		return 0, nil
	}
	return 0, err
}

// forwardEOF half-closes the other side, which may still respond.
func (f *flow) forwardEOF(to *socket) closeReason {
	if f.shut {
		return stillOpen
	}
	if err := unix.Shutdown(to.fd, unix.SHUT_WR); err != nil {
		return broken
	}
	f.shut = true
	return stillOpen
}

// savePending moves unwritten data from the loop's block, which the next relay needs, to the flow's own block. A
// flow with a slow reader therefore holds one block or pipe, and stops reading.
func (l *loop) savePending(f *flow) {
	if !f.borrowed || len(f.rest) == 0 {
		return
	}
	f.block = l.takeBlock()
	f.rest = f.block[:copy(f.block, f.rest)]
	f.borrowed = false
}

// releaseBuffers releases the flow's block and pipe. An idle relay holds no buffers.
func (l *loop) releaseBuffers(f *flow) {
	l.dropBlock(f)
	if f.pipe == nil {
		return
	}
	if f.piped > 0 {
		f.pipe.close() // discard its contents
	} else {
		l.givePipe(f.pipe)
	}
	f.pipe = nil
	f.piped = 0
}

func (l *loop) dropBlock(f *flow) {
	if f.block != nil {
		l.giveBlock(f.block)
		f.block = nil
		f.rest = nil
	}
}

func (l *loop) countBytes(end, sent int) {
	if end == clientEnd {
		l.up.Add(uint64(sent))
	} else {
		l.down.Add(uint64(sent))
	}
}
