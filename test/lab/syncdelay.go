package lab

import (
	"sync/atomic"
	"time"
)

// syncDelay slows the fsync and fdatasync calls of a node or an agent, but not those of the programs that it starts.
type syncDelay struct {
	delay   atomic.Int64 // nanoseconds
	delayed atomic.Int64 // calls that have waited for all of it
}

// DelaySyncs makes each fsync of the program take that much longer; 0 ends the fault. The database is not affected.
func (s *Surroundings) DelaySyncs(d time.Duration) { s.syncs.delay.Store(int64(d)) }

// DelayedSyncs returns how many calls have been delayed so far.
func (s *Surroundings) DelayedSyncs() int64 { return s.syncs.delayed.Load() }
