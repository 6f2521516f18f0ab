package witnessd

import "time"

// wallClock is in milliseconds, for the history.
func wallClock() int64 { return time.Now().UnixMilli() }

// elapsedSince returns the time since t, or a negative duration if t is zero.
func elapsedSince(t time.Time) time.Duration {
	if t.IsZero() {
		return -1
	}
	return time.Since(t)
}

// startStopwatch returns a function that reports the time since this call.
func startStopwatch() func() time.Duration {
	start := time.Now()
	return func() time.Duration { return time.Since(start) }
}
