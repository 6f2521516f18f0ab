package witnessd

import (
	"context"
	"runtime/debug"
	"time"
)

// respite puts off the collection of garbage. A node with thousands of agents all but stands still for one, and on busy
// processors for longer than a primary without a mirror can wait.
type respite chan struct{}

// respiteTime is for how long it lasts after it was asked for.
const respiteTime = 2 * time.Second

func newRespite() respite { return make(respite, 1) }

// ask never waits.
func (r respite) ask() {
	select {
	case r <- struct{}{}:
	default:
	}
}

// keep allows twice as much garbage while it is asked to, until ctx ends. GOMEMLIMIT holds all the same.
func (r respite) keep(ctx context.Context) {
	for {
		select {
		case <-r:
		case <-ctx.Done():
			return
		}
		usual := debug.SetGCPercent(-1) // there is no other way to read it
		debug.SetGCPercent(2 * usual)
		for r.askedAgain(ctx) {
		}
		debug.SetGCPercent(usual)
	}
}

func (r respite) askedAgain(ctx context.Context) bool {
	select {
	case <-r:
		return true
	case <-time.After(respiteTime):
	case <-ctx.Done():
	}
	return false
}
