//go:build linux

package main

import (
	"sync"
	"time"

	"github.com/witnessd/witnessd/test/blockdev"
)

// queue serves requests in their order of arrival, at a speed.
type queue struct {
	mu        sync.Mutex
	speed     blockdev.Speed
	changed   chan struct{} // closed when the speed changes
	busyUntil time.Time
}

func newQueue() *queue { return &queue{changed: make(chan struct{})} }

// setSpeed makes the waiting requests queue again, so that a repair takes effect at once.
func (q *queue) setSpeed(s blockdev.Speed) {
	q.mu.Lock()
	defer q.mu.Unlock()
	close(q.changed)
	q.speed, q.changed, q.busyUntil = s, make(chan struct{}), time.Time{}
}

// wait returns when a request of that many bytes is complete.
func (q *queue) wait(bytes int) {
	for {
		complete, changed := q.enqueue(bytes)
		select {
		case <-complete:
			return
		case <-changed:
		}
	}
}

func (q *queue) enqueue(bytes int) (complete <-chan time.Time, changed <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.speed.Hung {
		return nil, q.changed
	}
	now := time.Now()
	if q.busyUntil.Before(now) {
		q.busyUntil = now
	}
	q.busyUntil = q.busyUntil.Add(max(timeFor(1, q.speed.IOPS), timeFor(bytes, q.speed.BytesPerSecond)))
	return time.After(q.busyUntil.Sub(now) + q.speed.Latency), q.changed
}

func timeFor(amount, perSecond int) time.Duration {
	if perSecond == 0 {
		return 0
	}
	return time.Duration(int64(time.Second) * int64(amount) / int64(perSecond))
}
