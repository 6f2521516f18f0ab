package agentcmd

import (
	"context"
	"os"

	"github.com/witnessd/witnessd/agent"
)

// runUntilStopped runs the agent until ctx is canceled, which leaves the databases running. If the host is
// shutting down, the agent first hands them over and stops them.
func runUntilStopped(ctx context.Context, a *agent.Agent) error {
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	announced := make(chan os.Signal, 1)
	defer notifyShutdown(announced)()
	go func() {
		select {
		case <-running.Done():
		case <-announced:
			a.ShutDown()
		case <-ctx.Done():
			if a.HostIsShuttingDown(running) {
				a.ShutDown()
				return
			}
			stop()
		}
	}()
	return a.Run(running)
}
