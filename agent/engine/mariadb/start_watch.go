//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine/internal/process"
	"github.com/witnessd/witnessd/internal/clock"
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
	bytes uint64 // read and written
}

// isIdleSince allows for the server's timers, and for the agent's attempts to connect.
func (w work) isIdleSince(before work, passed time.Duration) bool {
	const maxCPUPercent, maxBytes = 5, 1 << 20
	return w.run != nil && w.run == before.run && w.cpu-before.cpu < passed*maxCPUPercent/100 &&
		w.bytes-before.bytes < maxBytes
}

func measureWork(r *process.Run) work {
	const tick, userTimeField = 10 * time.Millisecond, 11 // The fields count from the one behind the program's name.
	if r == nil || !r.Alive() {
		return work{}
	}
	stat, errStat := os.ReadFile(fmt.Sprintf("/proc/%d/stat", r.PID))
	counters, errCounters := os.ReadFile(fmt.Sprintf("/proc/%d/io", r.PID))
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if errStat != nil || errCounters != nil || len(fields) < userTimeField+2 {
		return work{}
	}
	w := work{run: r}
	for _, text := range fields[userTimeField : userTimeField+2] {
		ticks, _ := strconv.ParseInt(text, 10, 64) // The kernel writes numbers.
		w.cpu += time.Duration(ticks) * tick
	}
	for text := range strings.FieldsSeq(string(counters)) {
		n, _ := strconv.ParseUint(text, 10, 64) // The names count as 0, and the calls add little to the bytes.
		w.bytes += n
	}
	return w
}
