package clock

import (
	"time"
)

// Alarm fires at an instant of the boot-time clock. Unlike Go's timers, it fires right after a resume if the
// instant passed during suspend. It may fire early, so the receiver must check the clock.
type Alarm[T Instant] interface {
	// Set replaces any earlier setting.
	Set(at T)
	Rings() <-chan time.Time
	Stop()
}

// pollInterval bounds how late a polling alarm fires after a resume.
const pollInterval = 100 * time.Millisecond

// polling is a portable alarm that works with any clock.
type polling[T Instant] struct {
	clock func() T
	timer *time.Timer
}

// Polling returns an alarm that checks the clock ten times per second.
func Polling[T Instant](clock func() T) Alarm[T] {
	return polling[T]{clock: clock, timer: time.NewTimer(pollInterval)}
}

func (p polling[T]) Set(at T)                { p.timer.Reset(min(max(time.Duration(at-p.clock()), 0), pollInterval)) }
func (p polling[T]) Rings() <-chan time.Time { return p.timer.C }
func (p polling[T]) Stop()                   { p.timer.Stop() }
