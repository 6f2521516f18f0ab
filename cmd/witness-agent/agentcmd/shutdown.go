package agentcmd

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// confirmTimeout is the time within which a second signal overrides a refusal to stop.
const confirmTimeout = time.Minute

// stoppable is the part of the agent that signals act on.
type stoppable interface {
	Run(ctx context.Context) error
	ShutDown()
	HostIsShuttingDown(ctx context.Context) bool
	CheckRestart() error
}

// runUntilStopped runs the agent until ctx is canceled, which leaves the databases running. If the host is
// shutting down, the agent first hands them over and stops them. If stopping would cost a cluster node its quorum, it
// takes a second signal.
func runUntilStopped(ctx context.Context, a stoppable, log *slog.Logger) error {
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	announced := make(chan os.Signal, 1)
	defer notifyShutdown(announced)()
	go func() {
		repeated := make(chan os.Signal, 1)
		defer signal.Stop(repeated)
		var confirmBy time.Time
		for first := ctx.Done(); ; first = nil {
			select {
			case <-running.Done():
				return
			case <-announced:
				a.ShutDown()
				return
			case <-first:
			case <-repeated:
			}
			if a.HostIsShuttingDown(running) {
				a.ShutDown()
				return
			}
			err := a.CheckRestart()
			if err == nil || clock.Now().Before(confirmBy) {
				stop()
				return
			}
			signal.Notify(repeated, os.Interrupt, syscall.SIGTERM)
			confirmBy = clock.Now().Add(confirmTimeout)
			log.ErrorContext(running, "refusing to stop", "why", err,
				"do", "wait until the other node has rejoined, or repeat the signal within a minute to stop anyway")
		}
	}()
	return a.Run(running)
}
