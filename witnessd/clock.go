package witnessd

import "time"

// wallClock is in milliseconds, for the history.
func wallClock() int64 { return time.Now().UnixMilli() }

// age returns the time since t, or a negative duration if t is zero.
func age(t time.Time) time.Duration {
	if t.IsZero() {
		return -1
	}
	return time.Since(t)
}

// stopwatch returns a function that reports the time since this call.
func stopwatch() func() time.Duration {
	start := time.Now()
	return func() time.Duration { return time.Since(start) }
}
