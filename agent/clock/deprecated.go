// Package clock forwards to internal/clock.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package clock

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/internal/clock"
)

// Alarm is [clock.Alarm] for the agent's instants.
type Alarm = clock.Alarm[hold.Instant]

// Boot calls [clock.Boot].
func Boot() hold.Instant { return clock.Boot[hold.Instant]() }

// BootID calls [clock.BootID].
func BootID() string { return clock.BootID() }

// NewAlarm calls [clock.NewAlarm].
func NewAlarm() Alarm { return clock.NewAlarm[hold.Instant]() }

// Polling calls [clock.Polling].
func Polling(now func() hold.Instant) Alarm { return clock.Polling(now) }

// Pause calls [clock.Sleep].
func Pause(ctx context.Context, d time.Duration) error { return clock.Sleep(ctx, d) }

// Wall calls [clock.Now].
func Wall() time.Time { return clock.Now() }
