package gate

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
)

// copyCarrier copies data with two goroutines per relay. It supports any connection on any system.
type copyCarrier struct {
	gate *Gate

	up, down atomic.Uint64

	mu      sync.Mutex
	all     map[*relay]*copyRelay
	running sync.WaitGroup
}

// copyRelay is a relay handled by a copyCarrier.
type copyRelay struct {
	*relay
	once     sync.Once
	cut      bool // by the gate, because the route ended
	wasReset chan struct{}
}

func newCopyCarrier(g *Gate) *copyCarrier { return &copyCarrier{gate: g, all: map[*relay]*copyRelay{}} }

func (c *copyCarrier) startRelay(p *relay) bool {
	t := &copyRelay{relay: p, wasReset: make(chan struct{})}
	c.mu.Lock()
	c.all[p] = t
	// Checked under mu: if the route closes later, cutRoute finds the relay in the map.
	open := p.route.isOpen(c.gate.o.Clock)
	c.mu.Unlock()
	if !open {
		t.reset(true)
	}
	c.running.Go(func() {
		var back sync.WaitGroup
		back.Go(func() { c.copyStream(t, p.client, p.server, &c.down) })
		if c.writeIfOpen(t, p.server, p.first, &c.up) {
			c.copyStream(t, p.server, p.client, &c.up)
		}
		back.Wait()
		t.close()
		c.mu.Lock()
		delete(c.all, p)
		cut := t.cut
		c.mu.Unlock()
		c.gate.relayEnded(p, cut)
	})
	return true
}

// copyStream copies one direction until EOF, and forwards the EOF.
func (c *copyCarrier) copyStream(t *copyRelay, to, from net.Conn, count *atomic.Uint64) {
	buf := make([]byte, blockSize)
	for {
		n, err := from.Read(buf)
		if n > 0 && !c.writeIfOpen(t, to, buf[:n], count) {
			return
		}
		if err == nil {
			continue
		}
		half, ok := to.(interface{ CloseWrite() error })
		if errors.Is(err, io.EOF) && ok && half.CloseWrite() == nil {
			return
		}
		t.reset(false)
		return
	}
}

// writeIfOpen writes if the route is open. If the route is closed or the write fails, it resets both connections.
func (c *copyCarrier) writeIfOpen(t *copyRelay, to net.Conn, b []byte, count *atomic.Uint64) bool {
	if len(b) == 0 {
		return true
	}
	if to == t.client && !t.awaitDelivery() {
		return false
	}
	// The process may be paused between this check and the write. Only b is then delivered late.
	open := t.route.isOpen(c.gate.o.Clock)
	if open {
		if _, err := to.Write(b); err == nil {
			count.Add(uint64(len(b)))
			return true
		}
	}
	t.reset(!open)
	return false
}

func (t *copyRelay) reset(cut bool) {
	t.once.Do(func() {
		t.cut = cut
		close(t.wasReset)
		resetConn(t.client)
		resetConn(t.server)
	})
}

func (t *copyRelay) close() {
	t.once.Do(func() {
		_ = t.client.Close()
		_ = t.server.Close()
	})
}

func (c *copyCarrier) cutRoute(w *activeRoute) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range c.all {
		if t.route == w {
			t.reset(true)
		}
	}
}

// resumeRelays has nothing to do, because each relay waits in awaitDelivery.
func (c *copyCarrier) resumeRelays() {}

func (c *copyCarrier) byteCounts() (toServers, toClients uint64) { return c.up.Load(), c.down.Load() }

func (c *copyCarrier) stop() {
	c.mu.Lock()
	for _, t := range c.all {
		t.reset(true)
	}
	c.mu.Unlock()
	c.running.Wait()
}
