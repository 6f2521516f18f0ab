package rpc

import "sync/atomic"

// crew does short jobs for thousands of sessions with few goroutines, for the reason given at [receiver.listen]. A new
// one for each job would have to grow its stack each time. No job waits for another, so one may block.
type crew struct {
	jobs     chan func()
	idle     atomic.Int32
	stopping <-chan struct{}
}

// mostIdle is how many goroutines wait for a job: enough for the answers of one round.
const mostIdle = 512

func newCrew(stopping <-chan struct{}) *crew {
	return &crew{jobs: make(chan func()), stopping: stopping}
}

// do never waits.
func (c *crew) do(job func()) {
	select {
	case c.jobs <- job:
	default:
		go c.work(job)
	}
}

func (c *crew) work(job func()) {
	for ; job != nil; job = c.next() {
		job()
	}
}

// next waits for a job; nil: this goroutine is not needed any more.
func (c *crew) next() func() {
	defer c.idle.Add(-1)
	if c.idle.Add(1) > mostIdle {
		return nil
	}
	select {
	case job := <-c.jobs:
		return job
	case <-c.stopping:
		return nil
	}
}
