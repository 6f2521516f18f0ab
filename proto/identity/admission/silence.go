package admission

import (
	"net"
	"sync/atomic"
	"time"
)

// silenceConn is a connection below TLS. It knows for how long the other side has been silent: on a busy machine an
// honest handshake may take long, but hardly because of the peer.
type silenceConn struct {
	net.Conn
	begun  time.Time
	silent atomic.Int64 // since when a read waits, in nanoseconds since begun; negative: none does
	in     atomic.Bool  // the handshake is over, nobody asks any more
	sent   func()       // see Options; set before in
	free   time.Time    // until when the next read is not held up; of the goroutine that reads

	// Of the goroutine that shakes hands; see turns.
	late  func() time.Duration // see Options
	turns turns
	turn  bool      // it has one
	until time.Time // the handshake's deadline
}

func newSilenceConn(raw net.Conn, t turns, late func() time.Duration) *silenceConn {
	return &silenceConn{Conn: raw, begun: now(), turns: t, late: late}
}

// Read implements net.Conn.
func (c *silenceConn) Read(b []byte) (int, error) {
	if c.in.Load() {
		n, err := c.Conn.Read(b)
		if c.sent != nil && n < len(b) { // a long message is held up once, at its end
			c.hold()
		}
		return n, err
	}
	c.end()
	c.silent.Store(int64(now().Sub(c.begun)))
	n, err := c.Conn.Read(b)
	c.silent.Store(-1)
	if err != nil {
		return n, err
	}
	return n, c.begin()
}

// After a wait that is longer than catchUp, one read within catchUp is not held up.
const catchUp = 100 * time.Millisecond

// hold has a host wait with what it has sent. What has come in the meantime goes along: the answer to an old heartbeat
// gives little of a lease, and the newer one would have to stand in line all over again.
func (c *silenceConn) hold() {
	came := now()
	if came.Before(c.free) {
		c.free = time.Time{}
		return
	}
	c.sent()
	if left := now(); left.Sub(came) > catchUp {
		c.free = left.Add(catchUp)
	}
}

// Write implements net.Conn. It takes no new turn: what follows is the wait for an answer.
func (c *silenceConn) Write(b []byte) (int, error) {
	if !c.in.Load() {
		c.end()
	}
	return c.Conn.Write(b)
}

// silence is how long a read has been waiting.
func (c *silenceConn) silence(at time.Time) time.Duration {
	since := c.silent.Load()
	if since < 0 {
		return 0
	}
	return at.Sub(c.begun) - time.Duration(since)
}

// age is how long the connection has been there.
func (c *silenceConn) age(at time.Time) time.Duration { return at.Sub(c.begun) }
