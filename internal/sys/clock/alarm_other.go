//go:build !linux

package clock

// NewAlarm returns an alarm on the [Boot] clock.
func NewAlarm[T Instant]() Alarm[T] { return Polling(Boot[T]) }
