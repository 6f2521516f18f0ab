package admission

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
)

// silenceConn is a connection below TLS. It knows for how long the other side has been silent: on a busy machine an
// honest handshake may take long, but hardly because of the peer.
type silenceConn struct {
	net.Conn
	begun  time.Time
	silent atomic.Int64 // since when a read waits, in nanoseconds since begun; negative: none does
	in     atomic.Bool  // the handshake is over, so idle time is not tracked
	sent   func()       // see Options; set before in

	// Owned by the goroutine of the handshake.
	cpus     cpuSlots
	holdsCPU bool
	deadline time.Time
}

func newSilenceConn(raw net.Conn, cpus cpuSlots) *silenceConn {
	return &silenceConn{Conn: raw, begun: clock.Now(), cpus: cpus}
}

// Read implements net.Conn.
func (c *silenceConn) Read(b []byte) (int, error) {
	if c.in.Load() {
		n, err := c.Conn.Read(b)
		if c.sent != nil && n < len(b) { // a long message is held up once, at its end
			c.sent()
		}
		return n, err
	}
	c.releaseCPU()
	c.silent.Store(int64(clock.Since(c.begun)))
	n, err := c.Conn.Read(b)
	c.silent.Store(-1)
	if err != nil {
		return n, err
	}
	return n, c.acquireCPU()
}

// Write implements net.Conn. It takes no new slot: what follows is the wait for an answer.
func (c *silenceConn) Write(b []byte) (int, error) {
	if !c.in.Load() {
		c.releaseCPU()
	}
	return c.Conn.Write(b)
}

// idleTime is how long a read has been waiting.
func (c *silenceConn) idleTime(at time.Time) time.Duration {
	since := c.silent.Load()
	if since < 0 {
		return 0
	}
	return at.Sub(c.begun) - time.Duration(since)
}

// age is how long the connection has been there.
func (c *silenceConn) age(at time.Time) time.Duration { return at.Sub(c.begun) }
