// Package watchdog feeds the watchdogs that handle a hung agent: systemd, which kills and restarts it
// (WatchdogSec), and a watchdog device, which reboots the host. It also runs the watchdog process, which fences the
// databases of a dead or frozen agent.
//
// Only [Watchdog.Turn], called by the agent's loop, feeds them. Other goroutines may keep running while leases go
// unattended.
package watchdog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// DefaultDeviceTimeout is the time after which an unfed device reboots the host.
const DefaultDeviceTimeout = 10 * time.Second

// feedsPerTimeout is how often a watchdog is fed within its timeout. One feed may be lost, and another late.
const feedsPerTimeout = 4

// statusInterval limits how often the status is sent to systemd.
const statusInterval = time.Second

// Options configure a Watchdog.
type Options struct {
	// Device is the path of a watchdog device, such as /dev/watchdog; empty: none.
	Device string
	// DeviceTimeout is rounded up to a second; 0: DefaultDeviceTimeout. The device may choose another one.
	DeviceTimeout time.Duration
	Logger        *slog.Logger
}

// Watchdog feeds the available watchdogs. Only Failures is safe for concurrent use. The zero value feeds nothing.
type Watchdog struct {
	log          *slog.Logger
	systemd      *systemd.Notifier // nil: not started by systemd, or not on Linux
	lastStatus   string            // last status
	lastStatusAt time.Duration
	targets      []*target
	failures     atomic.Uint64
	unopened     *Options // of a device that could not be opened
	retryAt      time.Duration
}

// target is one watchdog to feed.
type target struct {
	name     string
	interval time.Duration
	limit    time.Duration // 0: not known
	feed     func() error
	stop     func() error // for a clean shutdown

	begun  bool
	fed    time.Duration
	failed bool // a failure was logged
}

// Open detects the watchdogs. Call it before starting child processes: it removes systemd's variables from the
// environment, so that no child can feed in the agent's place. The error names the watchdogs that failed; the
// others still work.
func Open(options Options) (*Watchdog, error) {
	w := &Watchdog{log: options.Logger}
	if w.log == nil {
		w.log = slog.New(slog.DiscardHandler)
	}
	return w, errors.Join(w.openSystemd(), w.openDevice(options))
}

func (w *Watchdog) openSystemd() error {
	var err error
	w.systemd, err = systemd.OpenNotifier()
	if w.systemd == nil {
		return err
	}
	if limit := w.systemd.WatchdogTimeout; limit > 0 {
		w.targets = append(w.targets, &target{
			name: "systemd", limit: limit, interval: limit / feedsPerTimeout, stop: func() error { return nil },
			feed: func() error { return w.systemd.Send(systemd.Watchdog) },
		})
	}
	return nil
}

func (w *Watchdog) openDevice(options Options) error {
	if options.Device == "" {
		return nil
	}
	timeout := options.DeviceTimeout
	if timeout <= 0 {
		timeout = DefaultDeviceTimeout
	}
	d, err := openDevice(options.Device)
	w.unopened = nil
	if err != nil {
		w.unopened = &options
		return fmt.Errorf("the host is not restarted when the agent hangs: %w", err)
	}
	limit, err := d.setTimeout(timeout)
	every := timeout / feedsPerTimeout
	if limit > 0 {
		every = limit / feedsPerTimeout
	}
	w.targets = append(w.targets,
		&target{name: options.Device, limit: limit, interval: every, feed: d.feed, stop: d.disarm})
	if err != nil {
		return fmt.Errorf("it is not known when %s restarts the host: %w", options.Device, err)
	}
	return nil
}

// deviceRetryInterval is the time between attempts to open a device, whose driver may be loaded after the agent.
const deviceRetryInterval = 5 * time.Second

func (w *Watchdog) retryDevice(ctx context.Context, now time.Duration) {
	if w.unopened == nil || now < w.retryAt {
		return
	}
	w.retryAt = now + deviceRetryInterval
	if err := w.openDevice(*w.unopened); err == nil {
		w.log.InfoContext(ctx, "watchdog device is active now")
	} else if w.unopened == nil {
		w.log.ErrorContext(ctx, "watchdog device has no known timeout", "error", err)
	}
}

// Turn feeds the watchdogs that are due. Call it in each loop iteration with a monotonic time. status is called
// at most once per statusInterval.
func (w *Watchdog) Turn(ctx context.Context, now time.Duration, status func() string) {
	w.retryDevice(ctx, now)
	for _, m := range w.targets {
		if m.begun && now-m.fed < m.interval {
			continue
		}
		m.begun = true
		m.fed = now
		w.recordFailure(ctx, m.feed(), m.name, &m.failed)
	}
	if w.systemd == nil || (w.lastStatus != "" && now-w.lastStatusAt < statusInterval) {
		return
	}
	w.lastStatusAt = now
	if text := status(); text != w.lastStatus {
		w.lastStatus = text
		// A lost status update is not worth logging.
		_ = w.systemd.Send("STATUS=" + text)
	}
}

// Next returns when the next feed is due, on the clock passed to Turn.
func (w *Watchdog) Next() time.Duration {
	next := time.Duration(math.MaxInt64)
	for _, m := range w.targets {
		next = min(next, m.fed+m.interval)
	}
	return next
}

// recordFailure counts a failure. It logs only the first, because failures repeat every quarter of a timeout.
func (w *Watchdog) recordFailure(ctx context.Context, err error, name string, logged *bool) {
	if err == nil {
		return
	}
	w.failures.Add(1)
	if !*logged {
		*logged = true
		w.log.ErrorContext(ctx, "watchdog not fed", "watchdog", name, "error", err)
	}
}

// Ready notifies systemd that the agent has started. From then on systemd expects to be fed.
func (w *Watchdog) Ready(ctx context.Context) {
	if w.systemd == nil {
		return
	}
	if err := w.systemd.Send(systemd.Ready); err != nil {
		w.failures.Add(1)
		w.log.ErrorContext(ctx, "cannot notify systemd that the agent is ready", "error", err)
	}
}

// stopExtension is how far each loop iteration extends systemd's stop timeout.
const stopExtension = 2 * time.Second

// exitTimeout is how long the agent may take to exit once its databases are stopped. It spends up to 2 s on passing
// connection attempts to the virtual IP's next owner.
const exitTimeout = 5 * time.Second

// ExtendStop keeps systemd from killing a stopping agent while its loop still runs. systemd's watchdog is off
// while a unit stops, so the stop timeout replaces it.
func (w *Watchdog) ExtendStop() {
	if w.systemd == nil {
		return
	}
	extend := func(by time.Duration) func() error {
		return func() error { return w.systemd.Send(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", by.Microseconds())) }
	}
	w.targets = append(w.targets, &target{
		name: "systemd's stop timeout", interval: stopExtension / feedsPerTimeout,
		feed: extend(stopExtension), stop: extend(exitTimeout),
	})
}

// Stop notifies systemd of a clean shutdown and disarms the device. If the process exits without Stop, the device
// stays armed and reboots the host unless the next run feeds it in time.
func (w *Watchdog) Stop(ctx context.Context) {
	if w.systemd != nil {
		_ = w.systemd.Send(systemd.Stopping)
	}
	for _, m := range w.targets {
		if err := m.stop(); err != nil {
			w.log.ErrorContext(ctx, "watchdog not disarmed", "watchdog", m.name, "error", err)
		}
	}
	w.targets = nil
	w.unopened = nil
}

// Limit returns the time from the last loop iteration until the first watchdog fires, or 0 if no timeout is known.
func (w *Watchdog) Limit() time.Duration {
	shortest := time.Duration(0)
	for _, m := range w.targets {
		if m.limit > 0 && (shortest == 0 || m.limit < shortest) {
			shortest = m.limit
		}
	}
	return shortest
}

// Failures returns the number of failed feeds.
func (w *Watchdog) Failures() uint64 { return w.failures.Load() }
