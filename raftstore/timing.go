package raftstore

import (
	"errors"
	"fmt"
	"time"
)

// Timing holds the Raft timeouts.
type Timing struct {
	Heartbeat   time.Duration // a follower without leader contact for this long starts an election
	Election    time.Duration // an undecided election restarts after one to two times this timeout
	LeaderLease time.Duration // a leader without quorum contact for this long steps down
	Commit      time.Duration // followers learn of a commit within twice this, or with the next entry
	RPC         time.Duration // a node that does not respond within this timeout is unreachable
	Repeat      time.Duration // interval for resending an unanswered heartbeat while callers wait; 0: never
}

// DefaultTiming elects a new leader in about 0.6 s, for round-trip times below 20 ms. With shorter timeouts a
// busy CPU alone deposes leaders, and the next leader would be just as busy.
func DefaultTiming() Timing {
	return Timing{
		Heartbeat:   500 * time.Millisecond,
		Election:    500 * time.Millisecond,
		LeaderLease: 500 * time.Millisecond,
		Commit:      100 * time.Millisecond,
		RPC:         time.Second,
	}
}

// WideTiming is for round-trip times up to 200 ms, and tolerates 300 ms. Electing a new leader then takes about
// two seconds, half of it for five round trips. A lost packet arrives two round trips late, which must not depose
// the leader when only two nodes remain.
func WideTiming() Timing {
	return Timing{
		Heartbeat:   600 * time.Millisecond,
		Election:    600 * time.Millisecond,
		LeaderLease: 600 * time.Millisecond,
		Commit:      100 * time.Millisecond,
		RPC:         time.Second,
		Repeat:      50 * time.Millisecond,
	}
}

// Validate returns an error for each violated constraint.
func (t Timing) Validate() error {
	var wrong []error
	must := func(ok bool, format string, args ...any) {
		if !ok {
			wrong = append(wrong, fmt.Errorf(format, args...))
		}
	}
	must(t.LeaderLease >= 5*time.Millisecond, "leader lease (%v) must be at least 5ms", t.LeaderLease)
	must(t.Commit >= time.Millisecond, "commit interval (%v) must be at least 1ms", t.Commit)
	must(t.LeaderLease <= t.Heartbeat,
		"leader lease (%v) must not be longer than the heartbeat timeout (%v): a leader should step down before another "+
			"is elected", t.LeaderLease, t.Heartbeat)
	// The leader sends a heartbeat at least every half timeout, see idleHeartbeatInterval.
	must(2*t.LeaderLease >= t.Heartbeat,
		"leader lease (%v) must be at least half the heartbeat timeout (%v): one late heartbeat should not depose a "+
			"leader", t.LeaderLease, t.Heartbeat)
	must(t.Election >= t.Heartbeat,
		"election timeout (%v) must not be shorter than the heartbeat timeout (%v)", t.Election, t.Heartbeat)
	must(t.RPC >= t.Heartbeat,
		"rpc timeout (%v) must not be shorter than the heartbeat timeout (%v)", t.RPC, t.Heartbeat)
	return errors.Join(wrong...)
}

// idleHeartbeatInterval applies while no confirmation is pending. With raft's own delay it stays below half the
// heartbeat timeout.
func (t Timing) idleHeartbeatInterval() time.Duration { return t.Heartbeat / 5 }
