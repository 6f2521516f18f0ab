package clock

import (
	"time"
)

// Alarm rings when an instant of the host's boot-time clock has come. That may be while the host sleeps: then it rings
// as soon as the host is awake, which Go's own timers do not. It may ring early: who hears it looks at the clock.
type Alarm[T Instant] interface {
	// Set takes the place of what was set before.
	Set(at T)
	Rings() <-chan time.Time
	Stop()
}

// pollEvery is how late an alarm may ring where only looking at the clock again and again tells of suspend.
const pollEvery = 100 * time.Millisecond

// polling is an alarm for any clock, and on every system.
type polling[T Instant] struct {
	clock func() T
	timer *time.Timer
}

// Polling looks at the clock ten times a second.
func Polling[T Instant](clock func() T) Alarm[T] {
	return polling[T]{clock: clock, timer: time.NewTimer(pollEvery)}
}

func (p polling[T]) Set(at T)                { p.timer.Reset(min(max(time.Duration(at-p.clock()), 0), pollEvery)) }
func (p polling[T]) Rings() <-chan time.Time { return p.timer.C }
func (p polling[T]) Stop()                   { p.timer.Stop() }
