package cluster

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const (
	resumeInterval = 500 * time.Millisecond
	// maxRetryDelay is well below stepTimeout, so that the partner's command sees the result of a retry.
	maxRetryDelay = 20 * time.Second
)

// ResumeInBackground finishes the joins and leaves that commands have left unfinished, until stop is called. It runs
// in the agent's process, which outlives an SSH session and a reboot. Without a cluster section it does nothing.
func ResumeInBackground(ctx context.Context, c config.Config, log *slog.Logger) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	if c.Cluster != nil {
		n := newNode(c, func(line string) { log.InfoContext(ctx, "switching the quorum device", "step", line) })
		running.Go(func() { n.watchRequests(ctx, log) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}

func (n *node) watchRequests(ctx context.Context, log *slog.Logger) {
	for delay := resumeInterval; clock.Sleep(ctx, delay) == nil; {
		if err := n.resumeRequest(ctx); err != nil && !errors.Is(err, errPartnerPending) && ctx.Err() == nil {
			delay = min(2*delay, maxRetryDelay)
			log.WarnContext(ctx, "cannot switch the quorum device yet", "error", err, "retry_in", delay)
		} else {
			delay = resumeInterval
		}
	}
}

func (n *node) resumeRequest(ctx context.Context) error {
	if !n.hasState(joinFile) && !n.hasState(leaveFile) {
		return nil
	}
	lock, err := filesys.Lock(n.statePath(lockFile))
	if err != nil {
		return nil // A command is working on the request.
	}
	defer lock.Close()
	n.found = new(snapshot)
	switch {
	case n.hasState(joinFile):
		if err := n.followRollback(ctx); err != nil {
			return err
		}
		return n.finishJoin(ctx, 0)
	case n.hasState(leaveFile):
		return n.finishLeave(ctx, 0)
	}
	return nil
}
