package rpc

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// turnstile keeps Go's run queue short, for its scheduler knows no priorities. While garbage is collected each
// heartbeat takes many times as long, thousands of goroutines become runnable, those of raft wait for longer than its
// lease, and the leader steps down. Here heartbeats wait asleep instead, and those who need a lease go first.
type turnstile struct {
	left     atomic.Int64 // how many more may pass before it turns
	patient  sync.Map     // has the hosts that needed no lease by their last heartbeat
	jammed   atomic.Bool  // its lines have not been empty for so long that answers are late
	first    chan struct{}
	second   chan struct{} // the line of those hosts
	stopping <-chan struct{}
}

const (
	// passAtOnce is how many pass before all that can run has had a turn. With fewer, heartbeats have the last place on a
	// busy node.
	passAtOnce = 128
	// turnTime is how long a turn should take. If it takes longer, fewer pass, down to passAtLeast: no more would be
	// answered otherwise, and what other nodes pass on needs several turns.
	turnTime    = 30 * time.Millisecond
	passAtLeast = 24
)

func newTurnstile(stopping <-chan struct{}) *turnstile {
	t := &turnstile{first: make(chan struct{}), second: make(chan struct{}), stopping: stopping}
	t.left.Store(passAtOnce)
	return t
}

// needsLease takes note of whether a host does. One of which nothing is known may.
func (t *turnstile) needsLease(host string, does bool) {
	if does {
		t.patient.Delete(host)
	} else {
		t.patient.Store(host, struct{}{})
	}
}

// pass lets some through between two turns; the rest wait in line. Nothing is held afterwards, so no host can keep the
// others waiting.
func (t *turnstile) pass(host string) {
	if t.left.Add(-1) >= 0 {
		return
	}
	line := t.first
	if _, patient := t.patient.Load(host); patient {
		line = t.second
	}
	select {
	case line <- struct{}{}:
	case <-t.stopping:
	}
}

// turn lets the lines through, until the node stops.
func (t *turnstile) turn() {
	var busy time.Duration // since the lines were empty
	for most := passAtOnce; ; {
		select {
		case <-t.first:
		case <-t.second:
		case <-t.stopping:
			return
		}
		begun := time.Now()
		runtime.Gosched()
		took := time.Since(begun)
		most = nextTurn(most, took)
		if busy += took; t.admit(most) {
			busy = 0
		}
		t.jammed.Store(busy >= lateAnswers)
	}
}

// nextTurn is how many may pass after so many have made a turn take so long.
func nextTurn(passed int, took time.Duration) int {
	return int(max(passAtLeast, min(passAtOnce, time.Duration(passed)*turnTime/(took+1))))
}

// admit lets so many pass, first those who are in line, and says whether that was all of them. The second line has an
// eighth of the places for sure.
func (t *turnstile) admit(most int) (all bool) {
	most -= letPass(t.second, most/8)
	most -= letPass(t.first, most)
	most -= letPass(t.second, most)
	t.left.Store(int64(most))
	return most > 0
}

// letPass says how many there were.
func letPass(line <-chan struct{}, most int) int {
	for n := range most {
		select {
		case <-line:
		default:
			return n
		}
	}
	return most
}

// sent is called when a host has sent something. Few hosts fill no queue.
func (s *Server) sent(host string) {
	if s.slower() > 0 {
		s.turnstile.pass(host)
	}
}
