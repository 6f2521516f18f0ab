package connlimit

import (
	"errors"
	"runtime"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// handshakesPerCPU is how many handshakes may be in progress for each CPU, not counting those of silent peers. With
// round trips of a few milliseconds, that keeps the CPUs busy.
const handshakesPerCPU = 32

// waitForHandshakeSlot waits until another connection may be accepted. It returns false if the listener is
// closed. Other peers wait in the kernel's backlog, which costs nothing and does not count toward their timeout.
func (l *Listener) waitForHandshakeSlot() bool {
	// An idle peer blocks the others for only a fraction of its eviction time.
	silence := l.o.Limits.Chance / 4
	for l.activeHandshakes(silence) >= handshakesPerCPU*runtime.GOMAXPROCS(0) {
		select {
		case <-l.handshakeDone:
		case <-time.After(silence / 4):
		case <-l.closing:
			return false
		}
	}
	return true
}

// activeHandshakes counts the handshakes whose peers have been idle for less than the given time.
func (l *Listener) activeHandshakes(silence time.Duration) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := clock.Now()
	for _, e := range l.handshakes.byQuota[""] {
		if e.idle(at) < silence {
			n++
		}
	}
	return n
}

// cpuSlots is a semaphore that leaves half of the CPUs to Raft and to open sessions. A handshake holds a slot while it
// computes, and not while it waits for its peer.
type cpuSlots chan struct{}

func newCPUSlots() cpuSlots { return make(cpuSlots, max(1, runtime.GOMAXPROCS(0)/2)) }

var errDisconnected = errors.New("the peer disconnected while its handshake was queued")

// acquireCPU waits for a slot. It fails if the peer has disconnected meanwhile, so that queued peers do not wait
// for useless work.
func (c *idleConn) acquireCPU() error {
	began := clock.Now()
	c.cpus <- struct{}{}
	c.holdsCPU = true
	if !c.deadline.IsZero() { // the timeout is for the peer: waiting for this machine does not count
		if err := c.SetDeadline(c.deadline.Add(clock.Since(began))); err != nil {
			return err
		}
	}
	if hasDisconnected(c.Conn) {
		return errDisconnected
	}
	return nil
}

func (c *idleConn) releaseCPU() {
	if c.holdsCPU {
		c.holdsCPU = false
		<-c.cpus
	}
}

// SetDeadline implements net.Conn.
func (c *idleConn) SetDeadline(t time.Time) error {
	if !c.admitted.Load() {
		c.deadline = t
	}
	return c.Conn.SetDeadline(t)
}
