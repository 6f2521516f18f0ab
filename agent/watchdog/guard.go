package watchdog

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// guardPollInterval is how often the marks are read. It bounds how late a shortened lease or a resume is noticed.
	guardPollInterval = 100 * time.Millisecond
	// guardProbeTimeout bounds a health check, leaving the rest of the lease's safety margin for fencing. An
	// unresponsive database is fenced.
	guardProbeTimeout = 100 * time.Millisecond
	// guardFenceDelay lets the agent's own fence act first. The safety margin covers it: both use the same clock.
	guardFenceDelay = 20 * time.Millisecond
	// guardRecheckInterval is how often the database of a frozen agent is checked again. A promotion that the agent has
	// begun may still complete.
	guardRecheckInterval = time.Second
	// agentFenceTimeout is the time in which a running agent fences by itself. After that it may start the database
	// again without a new lease, and the watchdog process must leave that server alone. With pingInterval, it must be
	// below guardRecheckInterval.
	agentFenceTimeout = 400 * time.Millisecond
)

// ReadConfig reads the configuration that a [Keeper] sends first.
func ReadConfig(input *bufio.Reader) (config.Config, error) {
	line, err := input.ReadString('\n')
	if err == nil {
		line, err = strconv.Unquote(strings.TrimSpace(line))
	}
	if err != nil {
		return config.Config{}, fmt.Errorf("read the configuration from the agent, which starts this command: %w", err)
	}
	return config.Parse([]byte(line))
}

// Guard is the watchdog process of one agent process. While input is open, it fences a database whose lease expires
// because the agent is frozen. When input ends, the agent has exited, and Guard continues as [AtEnd]. So it outlives
// the agent by about one lease, and the next agent starts its own, from its own release and configuration.
func Guard(ctx context.Context, c config.Config, o KeeperOptions, input *bufio.Reader, output io.Writer) error {
	c.Instances = slices.DeleteFunc(slices.Clone(c.Instances), config.Instance.Watched)
	h := newHost(c, o)
	var lastPing atomic.Int64 // the lease.Instant at which the agent has sent it
	var watches sync.WaitGroup
	watching, stopWatching := context.WithCancel(ctx)
	// Not before the first ping, which shows whether an expired mark is one that the agent has outlived.
	startWatching := sync.OnceFunc(func() {
		for _, i := range c.Instances {
			watches.Go(func() { h.newWatch(i, guardProbeTimeout).fenceWhenFrozen(watching, &lastPing) })
		}
	})
	for {
		var sent int64
		if _, err := fmt.Fscanln(input, &sent); err != nil {
			break
		}
		lastPing.Store(sent)
		startWatching()
		_, _ = fmt.Fprintln(output, sent) // fails only if the agent has exited
	}
	stopWatching()
	watches.Wait()
	return h.fenceAllOnExpiry(ctx, guardProbeTimeout)
}

// fenceWhenFrozen fences whenever a lease expires that the agent has not outlived. It reads only the mark file, and so
// does not depend on the disk of the state directory.
func (w *watch) fenceWhenFrozen(ctx context.Context, lastPing *atomic.Int64) {
	deadline := func() (at lease.Instant, owed bool) {
		m := w.host.store.Mark(w.instance.Name).Load()
		leased := m.Epoch > 0 && !m.Endless
		outlived := lease.Instant(lastPing.Load()) > m.Until.Add(agentFenceTimeout)
		return m.Until.Add(guardFenceDelay), leased && !outlived
	}
	for {
		wait := guardPollInterval
		due, owed := deadline()
		if left := due.Sub(w.clock()); owed && left > 0 {
			wait = min(wait, left)
		} else if owed {
			wait = w.fenceOnce(ctx, deadline)
		}
		if clock.Sleep(ctx, wait) != nil {
			return
		}
	}
}

// fenceOnce returns the time until the next check.
func (w *watch) fenceOnce(ctx context.Context, deadline deadlineFunc) time.Duration {
	defer w.close() // the agent drives the database, not this process
	// The agent's exit must not interrupt the health check, whose failure counts as a hung database.
	switch err := w.fenceDatabase(context.WithoutCancel(ctx), deadline); {
	case err == nil:
		return guardRecheckInterval
	case errors.Is(err, errRenewed):
		return 0
	default:
		w.log.ErrorContext(ctx, "fencing failed; retrying", "error", err)
		return retryDelay
	}
}
