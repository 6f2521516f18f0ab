package raftstoretest

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// conn is one end of a connection: it reads from one half and writes into the other.
type conn struct {
	local, remote address
	in, out       *half
}

// half is one direction of a connection. All of its fields are guarded by the network's lock.
type half struct {
	network *Network
	link    link
	server  string     // the address that was dialed, in the half that leads there
	changed *sync.Cond // wakes all waiters on data, deadlines, cuts and closes

	queue []segment
	held  int // bytes in queue

	closed       bool // the writer has closed; the reader drains the queue
	readerClosed bool // the reader has closed; writes are discarded
	reset        bool
	reading      deadlineTimer
	writing      deadlineTimer
}

// segment is the data of one Write, with its earliest arrival time.
type segment struct {
	data []byte
	at   time.Time
}

// window is how much a writer can send ahead of the reader, a little more than kernels allow by default.
const window = 1 << 20

func newHalf(n *Network, l link) *half {
	return &half{network: n, link: l, changed: sync.NewCond(&n.mu)}
}

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.in.read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = &net.OpError{Op: "read", Net: "mem", Source: c.remote, Addr: c.local, Err: err}
	}
	return n, err
}

func (h *half) read(p []byte) (int, error) {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	for {
		cut := h.network.isCut(h.link) || h.network.blocked[h.server]
		switch {
		case h.readerClosed:
			return 0, net.ErrClosed
		case h.reading.hasPassed():
			return 0, os.ErrDeadlineExceeded
		case cut: // nothing arrives
		case h.reset:
			return 0, syscall.ECONNRESET
		case len(h.queue) > 0 && !h.queue[0].at.After(time.Now()):
			n := copy(p, h.queue[0].data)
			if h.queue[0].data = h.queue[0].data[n:]; len(h.queue[0].data) == 0 {
				h.queue = h.queue[1:]
			}
			h.held -= n
			h.changed.Broadcast()
			return n, nil
		case len(h.queue) == 0 && h.closed:
			return 0, io.EOF
		}
		h.changed.Wait()
	}
}

func (c *conn) Write(p []byte) (int, error) {
	n, err := c.out.write(p)
	if err != nil {
		err = &net.OpError{Op: "write", Net: "mem", Source: c.local, Addr: c.remote, Err: err}
	}
	return n, err
}

func (h *half) write(p []byte) (sent int, err error) {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	for len(p) > 0 {
		reachable := !h.network.isCut(h.link) && !h.network.isCut(link{h.link.to, h.link.from})
		switch {
		case h.closed:
			return sent, net.ErrClosed
		case h.writing.hasPassed():
			return sent, os.ErrDeadlineExceeded
		case h.reset && reachable:
			return sent, syscall.ECONNRESET
		case h.readerClosed && reachable:
			return sent, syscall.EPIPE
		}
		n := min(len(p), window-h.held)
		if n == 0 {
			h.changed.Wait()
			continue
		}
		if !h.readerClosed && !h.reset {
			h.queueSegment(p[:n])
		}
		sent, p = sent+n, p[n:]
	}
	return sent, nil
}

func (h *half) queueSegment(p []byte) {
	at := time.Now().Add(h.network.latency)
	h.queue = append(h.queue, segment{data: append([]byte(nil), p...), at: at})
	h.held += len(p)
	if h.network.latency > 0 {
		time.AfterFunc(h.network.latency, h.wakeWaiters)
	}
	h.changed.Broadcast()
}

func (h *half) wakeWaiters() {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	h.changed.Broadcast()
}

// Close closes both directions. The peer reads the data in flight, then EOF.
func (c *conn) Close() error {
	n := c.in.network
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, c)
	c.out.closed = true
	c.in.readerClosed, c.in.queue, c.in.held = true, nil, 0
	for _, h := range []*half{c.in, c.out} {
		h.changed.Broadcast()
	}
	c.in.reading.stop()
	c.out.writing.stop()
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.network.mu.Lock()
	defer c.in.network.mu.Unlock()
	c.in.reading.set(t, c.in)
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.network.mu.Lock()
	defer c.out.network.mu.Unlock()
	c.out.writing.set(t, c.out)
	return nil
}

// deadlineTimer wakes waiters when their deadline has passed.
type deadlineTimer struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadlineTimer) hasPassed() bool { return !d.at.IsZero() && !d.at.After(time.Now()) }

func (d *deadlineTimer) stop() {
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
}

func (d *deadlineTimer) set(t time.Time, h *half) {
	d.stop()
	d.at = t
	if !t.IsZero() {
		d.timer = time.AfterFunc(time.Until(t), h.wakeWaiters)
	}
	h.changed.Broadcast()
}
