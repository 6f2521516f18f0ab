//go:build linux

package main

import (
	"math"
	"slices"
	"sync"
)

// slots limits how many trials run at once. Those with the lowest rank go first.
type slots struct {
	mu      sync.Mutex
	free    int
	waiting []waiter
}

type waiter struct {
	rank  int
	start chan struct{}
}

// rankTrial prefers trials that others wait for: a bisection is a chain, and one that began late would decide how long
// the sweep takes.
func rankTrial(t trial) int {
	switch {
	case t.kind() != kindSetting:
		return math.MaxInt
	case t.On == onPrimary || t.On == onMirror:
		return math.MaxInt/2 + len(t.Faults)
	}
	return len(t.Faults)
}

func (s *slots) acquire(t trial) {
	w := waiter{rank: rankTrial(t), start: make(chan struct{})}
	s.mu.Lock()
	s.waiting = append(s.waiting, w)
	slices.SortStableFunc(s.waiting, func(a, b waiter) int { return a.rank - b.rank })
	s.startLocked()
	s.mu.Unlock()
	<-w.start
}

func (s *slots) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free++
	s.startLocked()
}

func (s *slots) startLocked() {
	for ; s.free > 0 && len(s.waiting) > 0; s.free-- {
		close(s.waiting[0].start)
		s.waiting = s.waiting[1:]
	}
}
