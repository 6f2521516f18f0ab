package rpc

import (
	"runtime"
	"sync/atomic"
)

// turnstile keeps Go's run queue short, for its scheduler knows no priorities. While garbage is collected each
// heartbeat takes many times as long, thousands of goroutines become runnable, those of raft wait for longer than its
// lease, and the leader steps down. Here heartbeats wait asleep instead.
type turnstile struct {
	arrived  atomic.Int64 // since it has turned last
	line     chan struct{}
	stopping <-chan struct{}
}

// passAtOnce is how many pass before all that can run has had a turn. With 32, heartbeats had the last place on a busy
// node, and thousands of leases lapsed in a storm.
const passAtOnce = 128

// pass lets passAtOnce through between two turns; the rest wait in line. Nothing is held afterwards, so no host can
// keep the others waiting.
func (t *turnstile) pass() {
	if t.arrived.Add(1) <= passAtOnce {
		return
	}
	select {
	case t.line <- struct{}{}:
	case <-t.stopping:
	}
}

// turn lets the line through, until the node stops.
func (t *turnstile) turn() {
	for {
		select {
		case <-t.line:
		case <-t.stopping:
			return
		}
		runtime.Gosched()
		t.arrived.Store(t.admit())
	}
}

// admit lets those pass who are in line, but no more than may at once, and says how many.
func (t *turnstile) admit() int64 {
	for n := range int64(passAtOnce) {
		select {
		case <-t.line:
		default:
			return n
		}
	}
	return passAtOnce
}

// sent is called when a host has sent something. Few hosts fill no queue.
func (s *Server) sent() {
	if s.slower() > 0 {
		s.turnstile.pass()
	}
}
