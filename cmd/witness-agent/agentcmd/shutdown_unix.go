//go:build unix

package agentcmd

import (
	"os"
	"os/signal"
	"syscall"
)

// notifyShutdown delivers SIGUSR1, by which an init system other than systemd announces the host's shutdown.
func notifyShutdown(c chan os.Signal) (stop func()) {
	signal.Notify(c, syscall.SIGUSR1)
	return func() { signal.Stop(c) }
}
