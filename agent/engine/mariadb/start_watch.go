//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// errStartHangs means that a starting server neither accepts a session nor does any work.
var errStartHangs = errors.New("the server accepts no session and is idle")

// idleStartTimeout is how long a starting standby may be idle. A crash recovery is not, however long it takes.
const idleStartTimeout = time.Minute

// startStandby is ensureRunning that kills a server whose start hangs.
func (f *rejoin) startStandby(ctx context.Context, truncate bool) (*process.Run, error) {
	watched, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		timeout := f.incident.idleStartTimeout
		for before := measureWork(f.lastRun()); clock.Sleep(watched, timeout) == nil; {
			now := measureWork(f.lastRun())
			if now.isIdleSince(before, timeout) {
				cancel(errStartHangs)
			}
			before = now
		}
	})
	r, err := f.ensureRunning(watched, truncate)
	cancel(nil)
	watching.Wait()
	if err == nil || !errors.Is(context.Cause(watched), errStartHangs) {
		return r, err
	}
	f.incident.run = nil // This fault stands for its exit.
	hang := &copyFault{error: fmt.Errorf("%w: %s", errStartHangs, f.startupErrors())}
	return nil, errors.Join(hang, f.killServer(ctx, f.lastRun()))
}

// work is what a server has done since its start. The zero value is unknown.
type work struct {
	run   *process.Run
	cpu   time.Duration
	bytes int64 // read and written
}

// isIdleSince allows for the server's timers, and for the agent's attempts to connect.
func (w work) isIdleSince(before work, passed time.Duration) bool {
	const maxCPUPercent, maxBytes = 5, 1 << 20
	return w.run != nil && w.run == before.run && w.cpu-before.cpu < passed*maxCPUPercent/100 &&
		w.bytes-before.bytes < maxBytes
}

func measureWork(r *process.Run) work {
	if r == nil || !r.Alive() {
		return work{}
	}
	used, err := process.ReadUsage(r.PID)
	if err != nil {
		return work{}
	}
	return work{run: r, cpu: used.CPU, bytes: used.Read + used.Written}
}
