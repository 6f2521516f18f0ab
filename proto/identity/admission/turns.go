package admission

import (
	"errors"
	"runtime"
	"time"
)

// turns are one for each two processors. A handshake takes one to compute and gives it back while it waits for the
// peer. So of a crowd that is more than the machine can serve at once some are served soon, instead of all too late.
// The other half of the processors is there for whoever is in already: leases hang on that.
type turns chan struct{}

func newTurns() turns { return make(turns, max(1, runtime.GOMAXPROCS(0)/2)) }

var errLeft = errors.New("the peer has left before its turn came")

// begin waits for a turn. It does not take it if the peer has left meanwhile: whoever serves those that have given up
// is late for everybody after them too.
func (c *silenceConn) begin() error {
	came := now()
	c.turns <- struct{}{}
	c.turn = true
	if !c.until.IsZero() { // the time for a handshake is the peer's: waiting for this machine does not count
		if err := c.SetDeadline(c.until.Add(now().Sub(came))); err != nil {
			return err
		}
	}
	if hasLeft(c.Conn) {
		return errLeft
	}
	if c.late != nil {
		time.Sleep(min(c.late()/lateShare, longestPause))
	}
	return nil
}

// The later those who are in are served, the longer a turn lasts; a handshake takes two. It has an end all the same:
// among those who wait may be a person who looks why.
const (
	lateShare    = 12
	longestPause = 150 * time.Millisecond
)

// end gives the turn back, if there is one.
func (c *silenceConn) end() {
	if c.turn {
		c.turn = false
		<-c.turns
	}
}

// SetDeadline implements net.Conn.
func (c *silenceConn) SetDeadline(t time.Time) error {
	if !c.in.Load() {
		c.until = t
	}
	return c.Conn.SetDeadline(t)
}
