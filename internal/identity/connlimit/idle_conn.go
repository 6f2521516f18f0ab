package connlimit

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// idleConn wraps a connection below TLS and tracks how long the peer has been idle. On a busy machine a
// legitimate handshake may be slow, but rarely because of the peer.
type idleConn struct {
	net.Conn
	begun     time.Time
	readStart atomic.Int64 // start of the pending read, in nanoseconds since begun; negative: none
	admitted  atomic.Bool  // the handshake is over, so idle time is not tracked

	// Owned by the goroutine of the handshake.
	cpus     cpuSlots
	holdsCPU bool
	deadline time.Time
}

func newSilenceConn(raw net.Conn, cpus cpuSlots) *idleConn {
	return &idleConn{Conn: raw, begun: clock.Now(), cpus: cpus}
}

// Read implements net.Conn.
func (c *idleConn) Read(b []byte) (int, error) {
	if c.admitted.Load() {
		return c.Conn.Read(b)
	}
	c.releaseCPU()
	c.readStart.Store(int64(clock.Since(c.begun)))
	n, err := c.Conn.Read(b)
	c.readStart.Store(-1)
	if err != nil {
		return n, err
	}
	return n, c.acquireCPU()
}

// Write implements net.Conn. It acquires no new slot, because the handshake next waits for a response.
func (c *idleConn) Write(b []byte) (int, error) {
	if !c.admitted.Load() {
		c.releaseCPU()
	}
	return c.Conn.Write(b)
}

// idleTime returns how long the pending read has been blocked.
func (c *idleConn) idleTime(at time.Time) time.Duration {
	since := c.readStart.Load()
	if since < 0 {
		return 0
	}
	return at.Sub(c.begun) - time.Duration(since)
}

// age returns the time since the connection was accepted.
func (c *idleConn) age(at time.Time) time.Duration { return at.Sub(c.begun) }
