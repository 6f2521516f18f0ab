package conformance

import (
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// startStopwatch returns a function that reports the time since this call, to the millisecond.
func startStopwatch() func() time.Duration {
	begun := clock.Now()
	return func() time.Duration { return clock.Since(begun).Round(time.Millisecond) }
}
