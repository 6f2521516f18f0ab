// Package clock reads the host's boot-time clock, by which rights end, and the time of day, and waits.
package clock

import (
	"context"
	"time"
)

// Pause waits for d, or until ctx ends, and then says why.
func Pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Wall is the time of day. No right depends on it.
func Wall() time.Time { return time.Now() }
