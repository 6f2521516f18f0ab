// Package timing defines the timing profiles, and judges whether the delays that agents measure fit a pair's timing.
// It also decides when a host reports to the witness.
//
// The package is pure. Measurements are only displayed: no lease and no failover depends on them.
package timing

import "time"

// Profile is a named set of timeouts; see docs/reference/timing.md.
type Profile struct {
	Name                                   string
	Heartbeat, Lease, Guard, MirrorTimeout time.Duration
}

// watchdogMargin is the time needed to start `witness-agent fence at-end` after a watchdog has killed the agent.
const watchdogMargin = 300 * time.Millisecond

// MaxWatchdogTimeout returns the longest timeout with which a watchdog stops the database before its lease expires. It
// is not positive if the lease is too short for any watchdog.
func MaxWatchdogTimeout(lease, guard time.Duration) time.Duration {
	return lease - guard - watchdogMargin
}

// ProfileNames lists the profiles for help texts and errors.
const ProfileNames = "lan, fast, default or patient"

// Profiles returns all profiles, the shortest lease first.
func Profiles() []Profile {
	return []Profile{
		{"lan", 100 * time.Millisecond, 800 * time.Millisecond, 220 * time.Millisecond, time.Second},
		{"fast", 200 * time.Millisecond, time.Second, 250 * time.Millisecond, time.Second},
		{"default", 500 * time.Millisecond, 3 * time.Second, 300 * time.Millisecond, 2 * time.Second},
		{"patient", 2 * time.Second, 12 * time.Second, 500 * time.Millisecond, 6 * time.Second},
	}
}
