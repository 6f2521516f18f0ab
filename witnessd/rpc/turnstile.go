package rpc

import "runtime"

// turnstile keeps Go's run queue short, for its scheduler knows no priorities. While garbage is collected each
// heartbeat takes many times as long, thousands of goroutines become runnable, those of raft wait for longer than its
// lease, and the leader steps down. Here heartbeats wait asleep instead.
type turnstile struct {
	line     chan struct{}
	stopping <-chan struct{}
}

// passAtOnce is how many pass before all that can run has had a turn. With 32, heartbeats had the last place on a busy
// node, and thousands of leases lapsed in a storm.
const passAtOnce = 128

// pass waits in line. Nothing is held afterwards, so no host can keep the others waiting.
func (t *turnstile) pass() {
	select {
	case t.line <- struct{}{}:
	case <-t.stopping:
	}
}

// turn lets the line through, until the node stops.
func (t *turnstile) turn() {
	for {
		for range passAtOnce {
			select {
			case <-t.line:
			case <-t.stopping:
				return
			}
		}
		runtime.Gosched()
	}
}

// sent is called when a host has sent something. Few hosts fill no queue.
func (s *Server) sent() {
	if s.slower() > 0 {
		s.turnstile.pass()
	}
}
