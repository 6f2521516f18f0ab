package witnessd

import (
	"context"
	"runtime"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"time"
)

// respite puts the next collection of garbage off for a moment. A node with thousands of agents answers slowly while
// it collects, which on busy processors can take longer than a primary without a mirror can wait.
type respite chan struct{}

const (
	// respiteTime is how long a respite lasts after the last request: a node that does not lead has only one, and
	// passes heartbeats on for as long as exposures wait.
	respiteTime = 15 * time.Second
	// respiteGOGC is how many times the usual GOGC holds meanwhile.
	respiteGOGC = 3
)

func newRespite() respite { return make(respite, 1) }

// ask never waits.
func (r respite) ask() {
	select {
	case r <- struct{}{}:
	default:
	}
}

// observer counts what the arbiter tells, and asks for a respite while changes wait.
type observer struct {
	*metrics
	respite respite
}

func (o observer) PutOff(kind string) {
	o.metrics.PutOff(kind)
	o.respite.ask()
}

// keep grants what is asked for, until ctx ends. With a crowd each change of leader has one too: all agents say
// everything anew then, and their leases are half over.
func (r respite) keep(ctx context.Context, leaderChanged func() <-chan struct{}, crowd func() bool) {
	gogc := []runtimemetrics.Sample{{Name: "/gc/gogc:percent"}}
	runtimemetrics.Read(gogc)
	usual := int(gogc[0].Value.Uint64()) // negative: off
	var over <-chan time.Time            // nil: there is no respite
	for elected := leaderChanged(); ; {
		select {
		case <-elected:
			elected = leaderChanged()
			if crowd() {
				r.ask()
			}
		case <-r:
			if over == nil { // each call stops the world
				debug.SetGCPercent(respiteGOGC * usual)
			}
			over = time.After(respiteTime)
		case <-over:
			runtime.GC() // while there is room: beyond the usual goal, whoever allocates would wait for all of it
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
