//go:build !linux && !windows

package clock

import "time"

// Boot returns the wall clock, which can jump. This system is supported for development only.
func Boot[T Instant]() T { return T(time.Now().UnixNano()) }
