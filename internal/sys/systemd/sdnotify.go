package systemd

import (
	"fmt"
	"os"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// This file sends readiness, status and watchdog notifications to systemd; see sd_notify(3). The socket is
// opened once and never blocks, so neither a busy systemd nor a lack of descriptors delays the caller.

// Messages.
const (
	Ready    = daemon.SdNotifyReady
	Stopping = daemon.SdNotifyStopping
	Watchdog = daemon.SdNotifyWatchdog
)

// Notifier is the connection to the service manager. It is safe for concurrent use.
type Notifier struct {
	// WatchdogTimeout is the unit's WatchdogSec; 0: it has none.
	WatchdogTimeout time.Duration

	socket
}

// OpenNotifier returns nil if systemd expects no notifications. Call it before starting child processes: it removes
// systemd's variables from the environment, so that no child can notify in this process's place.
func OpenNotifier() (*Notifier, error) {
	address := os.Getenv("NOTIFY_SOCKET")
	if err := os.Unsetenv("NOTIFY_SOCKET"); err != nil {
		return nil, fmt.Errorf("unset NOTIFY_SOCKET: %w", err)
	}
	timeout, err := daemon.SdWatchdogEnabled(true)
	if err != nil {
		return nil, fmt.Errorf("systemd's watchdog is not fed: %w", err)
	}
	if address == "" {
		return nil, nil
	}
	s, err := openSocket(address)
	if err != nil {
		return nil, fmt.Errorf("cannot send readiness and watchdog notifications to systemd: %w", err)
	}
	return &Notifier{WatchdogTimeout: timeout, socket: s}, nil
}

// Send sends one message. It fails instead of blocking.
func (n *Notifier) Send(message string) error { return n.send(message) }
