package agent

import (
	"context"
	"log/slog"
	"os"
	"time"

	"github.com/witnessd/witnessd/agent/hook"
)

// hookStopTimeout bounds the wait for terminated hooks on exit, because the agent must restart within the lease.
const hookStopTimeout = 300 * time.Millisecond

func openHooks(ctx context.Context, hooks []hook.Hook, log *slog.Logger, events chan<- event) *hook.Runner {
	return hook.New(ctx, hook.Options{
		Hooks: hooks, Environ: os.LookupEnv, Logger: log, OnDone: func(hook.Result) {
			// Must not block, because the caller may be the loop. The next heartbeat reports the result anyway.
			select {
			case events <- nudge{}:
			default:
			}
		},
	})
}

func closeHooks(runner *hook.Runner, log *slog.Logger) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runner.Close()
	}()
	timer := time.NewTimer(hookStopTimeout)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
		log.Warn("exiting while a hook is still running")
	}
}
