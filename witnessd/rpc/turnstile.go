package rpc

import (
	"runtime"
	"sync/atomic"
	"time"
)

// turnstile keeps Go's run queue short, for its scheduler knows no priorities. While garbage is collected each
// heartbeat takes many times as long, thousands of goroutines become runnable, those of raft wait for longer than its
// lease, and the leader steps down. Here heartbeats wait asleep instead, and those who need a lease go first.
type turnstile struct {
	left     atomic.Int64 // how many more may pass before it turns
	jammed   atomic.Bool  // its lines have not been empty for so long that answers are late
	lines    [ranks]chan struct{}
	stopping <-chan struct{}
}

// rank says in which line a host waits.
type rank int

const (
	rankClientsWait rank = iota // its clients depend on the answer, see clientsWait
	rankVouched                 // it needs a lease, and its mirror vouches for it meanwhile
	rankPatient                 // it needs none
	ranks
)

const (
	// passAtOnce is the most that pass before all that can run has had a turn.
	passAtOnce = 128
	// turnTime is how long a turn should take. After a slower one fewer pass, down to passAtLeast: no more would be
	// answered otherwise, and heartbeats that other nodes pass on need several turns.
	turnTime    = 30 * time.Millisecond
	passAtLeast = 24
)

func newTurnstile(stopping <-chan struct{}) *turnstile {
	t := &turnstile{stopping: stopping}
	for i := range t.lines {
		t.lines[i] = make(chan struct{})
	}
	t.left.Store(passAtOnce)
	return t
}

// pass lets some through between two turns; the rest wait in line. Nothing is held afterwards, so no host can keep the
// others waiting.
func (t *turnstile) pass(of func() rank) {
	if t.left.Add(-1) >= 0 {
		return
	}
	select {
	case t.lines[of()] <- struct{}{}:
	case <-t.stopping:
	}
}

// turn lets the lines through, until the node stops.
func (t *turnstile) turn(uptime func() time.Duration) {
	var waited time.Duration // since the lines were empty
	for most := passAtOnce; ; {
		select {
		case <-t.lines[rankClientsWait]:
		case <-t.lines[rankVouched]:
		case <-t.lines[rankPatient]:
		case <-t.stopping:
			return
		}
		begun := uptime()
		runtime.Gosched()
		took := uptime() - begun
		most = nextTurn(most, took)
		if waited += took; t.admit(most) {
			waited = 0
		}
		t.jammed.Store(waited >= lateAnswers)
	}
}

// nextTurn is how many may pass after so many have made a turn take so long.
func nextTurn(passed int, took time.Duration) int {
	return int(max(passAtLeast, min(passAtOnce, time.Duration(passed)*turnTime/(took+1))))
}

// admit lets so many pass, first those who are in line, and says whether that was all of them. Every line has some
// places for sure: a host's rank is by what it said last, and it may be about to say that it has lost its partner.
func (t *turnstile) admit(most int) (all bool) {
	most -= letPass(t.lines[rankPatient], most/8) + letPass(t.lines[rankVouched], most*3/8)
	for _, line := range t.lines {
		most -= letPass(line, most)
	}
	t.left.Store(int64(most))
	return most > 0
}

// letPass lets up to most through, and says how many passed.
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
	if s.Crowded() {
		came := s.uptime()
		s.turnstile.pass(func() rank { return s.sessions.rank(host) })
		s.late.held.Store(int64(s.uptime() - came))
	}
}
