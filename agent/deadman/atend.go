package deadman

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/clock"
)

// AtEnd ends the service of this host's databases when the right that a dead agent has left behind runs out, unless a
// new agent looks after it by then. The supervisor starts it (witness-agent fence at-end) after each end of the agent,
// so that a crash, a kill, a watchdog's verdict or a stop that nobody follows up ends in closed databases on a host
// whose kernel cannot fence, and for clients over Unix sockets on every host.
//
// It goes on trying until service has ended, or an agent looks after it.
func AtEnd(ctx context.Context, c config.Config, o Options) error {
	h := newHost(c, o)
	ended := make([]error, len(c.Instances))
	var all sync.WaitGroup
	for n, i := range c.Instances {
		// Side by side: one database that hangs must not keep the others open.
		all.Go(func() { ended[n] = h.watch(i, atEndProbe, h.memory.InUse).untilEnded(ctx) })
	}
	all.Wait()
	return errors.Join(ended...)
}

const (
	// atEndLook bounds how late the end of a right is noticed; Go's timers do not count suspend, the clock does.
	atEndLook = 20 * time.Millisecond
	// atEndProbe bounds a look at the database. One that does not answer is ended.
	atEndProbe = time.Second
)

// untilEnded waits for the end of the right and ends service then.
func (w *watch) untilEnded(ctx context.Context) error {
	defer w.close()
	for {
		due, owed := w.due()
		if !owed {
			return nil
		}
		wait := atEndLook
		if w.clock() >= due {
			err := w.end(ctx)
			if err == nil {
				return nil
			}
			w.log.ErrorContext(ctx, "service has not ended; trying on", "error", err)
			wait = again
		}
		if err := clock.Sleep(ctx, wait); err != nil {
			return fmt.Errorf("instance %s: wait for the end of its right: %w", w.instance.Name, err)
		}
	}
}
