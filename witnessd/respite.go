package witnessd

import (
	"context"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"time"
)

// respite doubles GOGC for a moment. A node with thousands of agents all but stands still while it collects garbage,
// and on busy processors for longer than a primary without a mirror can wait.
type respite chan struct{}

// respiteTime is how long a respite lasts after the last request.
const respiteTime = 2 * time.Second

func newRespite() respite { return make(respite, 1) }

// ask never waits.
func (r respite) ask() {
	select {
	case r <- struct{}{}:
	default:
	}
}

// keep grants what is asked for, until ctx ends.
func (r respite) keep(ctx context.Context) {
	gogc := []runtimemetrics.Sample{{Name: "/gc/gogc:percent"}}
	runtimemetrics.Read(gogc)
	usual := int(gogc[0].Value.Uint64()) // negative: off
	var over <-chan time.Time            // nil: there is no respite
	for {
		select {
		case <-r:
			if over == nil { // each call stops the world
				debug.SetGCPercent(2 * usual)
			}
			over = time.After(respiteTime)
		case <-over:
			debug.SetGCPercent(usual)
			over = nil
		case <-ctx.Done():
			if over != nil {
				debug.SetGCPercent(usual)
			}
			return
		}
	}
}
