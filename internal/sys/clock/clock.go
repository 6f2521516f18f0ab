// Package clock is the only place where nodes and agents read the time.
//
// Leases use [Boot], which keeps counting while the machine is suspended (R1). [Now] does not, so it is only for
// timestamps, timeouts and measurements.
package clock

import (
	"context"
	"time"
)

// Sleep waits for d. If ctx ends first, it returns the cause.
func Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Instant is a reading of [Boot], in nanoseconds. The witness and the agent each have their own type for it, because
// their pure packages may not import this one.
type Instant interface{ ~int64 }

// Now returns the current time. No lease may depend on it.
func Now() time.Time { return time.Now() }

// Since returns the time elapsed since t. No lease may depend on it.
func Since(t time.Time) time.Duration { return time.Since(t) }
