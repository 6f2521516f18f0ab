package rpc

import (
	"runtime"
	"sync/atomic"
	"time"
)

// turnstile lets what hosts have sent into the node as fast as that is dealt with. Go's scheduler knows no priorities.
// With a runnable goroutine for each of thousands of heartbeats, as while garbage is collected, those of raft wait for
// longer than its lease, and the leader steps down. Here heartbeats wait asleep instead.
type turnstile struct {
	line     chan struct{}
	stopping <-chan struct{}
	uptime   func() time.Duration
	since    atomic.Int64 // uptime from which on somebody has always been in line; 0: nobody is
}

// passAtOnce is how many pass before all that can run has had a turn. Each wakes four goroutines.
const passAtOnce = 4

// pass waits in line. Nothing is held afterwards, so no host can keep the others waiting.
func (t *turnstile) pass() {
	select {
	case t.line <- struct{}{}:
	case <-t.stopping:
	}
}

// turn lets the line through, until the node stops.
func (t *turnstile) turn() {
	for passed := 1; ; passed++ {
		select {
		case <-t.line:
		default:
			t.since.Store(0)
			select {
			case <-t.line:
			case <-t.stopping:
				return
			}
		}
		if passed%passAtOnce == 0 {
			t.since.CompareAndSwap(0, int64(t.uptime()))
			runtime.Gosched()
		}
	}
}

// behind says whether the line has not ended for as long as an answer may take. Then there is no processor to spare,
// however short each wait still is.
func (t *turnstile) behind() bool {
	since := time.Duration(t.since.Load())
	return since != 0 && t.uptime()-since >= lateAnswers
}

// sent is called when a host has sent something. Few hosts fill no queue.
func (s *Server) sent() {
	if s.slower() > 0 {
		s.turnstile.pass()
	}
}
