package main

import (
	"math"
	"slices"
	"sync"
)

// slots limits how many trials run at once. Of those that wait, the smallest set of settings goes first: a bisection is a
// chain of trials, and one that began late would decide how long the sweep takes.
type slots struct {
	mu      sync.Mutex
	free    int
	waiting []waiter
}

type waiter struct {
	rank  int
	start chan struct{}
}

func rank(t trial) int {
	if t.kind() != kindSetting {
		return math.MaxInt // These lead to no chain, and fill the gaps.
	}
	return len(t.Faults)
}

func (s *slots) acquire(t trial) {
	w := waiter{rank: rank(t), start: make(chan struct{})}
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
