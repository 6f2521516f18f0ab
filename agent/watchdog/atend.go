package watchdog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// AtEnd fences this host's databases when a dead agent's write lease expires, unless a new agent has taken over
// by then. The supervisor runs it (witness-agent fence at-end) after every exit of the agent: a crash, a kill, a
// watchdog timeout or a stop. It covers hosts without a kernel fence, and Unix socket clients on all hosts.
//
// It retries until the databases are fenced or an agent takes over.
func AtEnd(ctx context.Context, c config.Config, o KeeperOptions) error {
	return newHost(c, o).fenceAllOnExpiry(ctx, atEndProbeTimeout)
}

func (h host) fenceAllOnExpiry(ctx context.Context, probe time.Duration) error {
	ended := make([]error, len(h.config.Instances))
	var all sync.WaitGroup
	for n, i := range h.config.Instances {
		// Concurrently, so that one hung database does not keep the others open.
		all.Go(func() { ended[n] = h.newWatch(i, probe).fenceOnExpiry(ctx) })
	}
	all.Wait()
	return errors.Join(ended...)
}

const (
	// atEndPollInterval bounds how late an expiry is noticed. Go's timers stop during suspend; the boot clock does
	// not.
	atEndPollInterval = 20 * time.Millisecond
	// atEndProbeTimeout bounds a health check. An unresponsive database is fenced.
	atEndProbeTimeout = time.Second
)

// fenceOnExpiry waits for the lease to expire and then fences.
func (w *watch) fenceOnExpiry(ctx context.Context) error {
	defer w.close()
	for {
		due, owed := w.fenceDeadline()
		if !owed {
			return nil
		}
		wait := atEndPollInterval
		if w.clock() >= due {
			err := w.fenceDatabase(ctx, w.fenceDeadline)
			if err == nil {
				return nil
			}
			if errors.Is(err, errRenewed) {
				continue
			}
			w.log.ErrorContext(ctx, "fencing failed; retrying", "error", err)
			wait = retryDelay
		}
		if err := clock.Sleep(ctx, wait); err != nil {
			return fmt.Errorf("instance %s: wait for its lease to expire: %w", w.instance.Name, err)
		}
	}
}
