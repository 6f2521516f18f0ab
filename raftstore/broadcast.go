package raftstore

import "sync"

// A broadcast wakes all waiters by closing one channel. It carries no value: waiters recheck their condition, so
// a signal without waiters can be dropped.
type broadcast struct {
	mu   sync.Mutex
	next chan struct{} // nil while there is no waiter
}

// nextSignal returns a channel that the next wakeAll closes. Call it before checking the condition.
func (b *broadcast) nextSignal() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next == nil {
		b.next = make(chan struct{})
	}
	return b.next
}

func (b *broadcast) wakeAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next != nil {
		close(b.next)
		b.next = nil
	}
}

// hasWaiters reports whether nextSignal was called since the last wakeAll.
func (b *broadcast) hasWaiters() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.next != nil
}
