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
	late     atomic.Int64 // uptime at which somebody last passed late; 0: nobody has
}

// passAtOnce is how many pass before all that can run has had a turn. Each wakes four goroutines. With fewer, a scrape
// that keeps its processor for 10 ms at a time would hold them up.
const passAtOnce = 32

// pass waits in line. Nothing is held afterwards, so no host can keep the others waiting.
func (t *turnstile) pass() {
	came := t.uptime()
	select {
	case t.line <- struct{}{}:
	case <-t.stopping:
	}
	if now := t.uptime(); now-came >= lateAnswers {
		t.late.Store(int64(now))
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

// behind says whether heartbeats wait here for as long as their answers may take.
func (t *turnstile) behind() bool {
	late := time.Duration(t.late.Load())
	return late != 0 && t.uptime()-late < lateFor
}

// sent is called when a host has sent something. Few hosts fill no queue.
func (s *Server) sent() {
	if s.slower() > 0 {
		s.turnstile.pass()
	}
}
