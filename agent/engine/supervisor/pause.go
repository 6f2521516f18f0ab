package supervisor

import (
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// pauseTimeout covers a step of a role change on a healthy host. It is far shorter than maxResultAge, so a pause
// makes no result stale.
const pauseTimeout = 150 * time.Millisecond

// Pause is a short time in which no checks or deferred steps should start. They fork processes and open sessions, which
// takes the CPU from the steps that clients are waiting for. The zero value is ready, and safe for concurrent use.
type Pause struct{ end atomic.Pointer[time.Time] }

// Begin starts or extends the pause. It ends by itself.
func (p *Pause) Begin() { p.end.Store(new(clock.Now().Add(pauseTimeout))) }

// Left returns the remaining time, or 0.
func (p *Pause) Left() time.Duration {
	end := p.end.Load()
	if end == nil {
		return 0
	}
	return max(0, end.Sub(clock.Now()))
}
