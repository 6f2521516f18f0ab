package nodecmd

import (
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

const (
	// watchdogVariable holds the timeout with which the node starts systemd's watchdog itself. The unit does not use
	// WatchdogSec, which would also kill an earlier release, and a node that is still reading its data directory.
	watchdogVariable = "WITNESSD_WATCHDOG"
	// minWatchdogTimeout leaves a stalled node the time to transfer its leadership and say why.
	minWatchdogTimeout = 10 * time.Second
	// feedsPerTimeout limits how often systemd is woken.
	feedsPerTimeout = 10
)

// watchdog feeds systemd's watchdog, which kills a node that is too stuck to exit by itself.
type watchdog struct {
	systemd *systemd.Notifier
	timeout time.Duration
	log     *slog.Logger

	started bool
	failing bool
	fed     time.Time
}

// openWatchdog returns the function that feeds the watchdog, or nil if the unit asks for none.
func openWatchdog(log *slog.Logger) (feed func(), err error) {
	systemd, err := systemd.OpenNotifier()
	if systemd == nil {
		return nil, err
	}
	w := &watchdog{systemd: systemd, timeout: systemd.WatchdogTimeout, log: log}
	if w.timeout > 0 {
		return w.feed, nil
	}
	text := os.Getenv(watchdogVariable)
	if text == "" {
		return nil, nil
	}
	w.timeout, err = time.ParseDuration(text)
	if err != nil || w.timeout < minWatchdogTimeout {
		return nil, fmt.Errorf("%s is %q: set it to a duration of at least %v", watchdogVariable, text, minWatchdogTimeout)
	}
	return w.feed, nil
}

func (w *watchdog) feed() {
	if clock.Since(w.fed) < w.timeout/feedsPerTimeout {
		return
	}
	message := systemd.Watchdog
	if !w.started {
		message += fmt.Sprintf("\n%s\nWATCHDOG_USEC=%d", systemd.Ready, w.timeout.Microseconds())
	}
	err := w.systemd.Send(message)
	if err == nil {
		w.started = true
		w.fed = clock.Now()
	} else if !w.failing {
		w.log.Error("watchdog not fed", "error", err)
	}
	w.failing = err != nil
}
