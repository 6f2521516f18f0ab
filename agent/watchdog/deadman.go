package watchdog

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// This file fences the databases of a dead or frozen agent when their write leases expire. It runs either once,
// after a supervisor has seen the agent exit ([AtEnd]), or as a watchdog process ([Guard]) that the agent keeps running
// ([Keeper]).
//
// It makes no decisions, and only follows the mark file, which holds the lease expiry. A later mark proves that a new
// agent's loop is running, which has a watchdog of its own.

// KeeperOptions holds the dependencies that tests replace. The zero value is for production.
type KeeperOptions struct {
	Clock   func() lease.Instant
	Engines map[string]engine.Engine // by instance name; overrides the configured engines
	Logger  *slog.Logger
}

// host holds what the watches of one configuration share.
type host struct {
	KeeperOptions
	config config.Config
	store  state.Store
}

func newHost(c config.Config, o KeeperOptions) host {
	if o.Clock == nil {
		o.Clock = clock.Boot[lease.Instant]
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return host{KeeperOptions: o, config: c, store: state.In(c.StateDir, c.RunDir)}
}

const (
	// unreadableTimeout is how long to wait for an unreadable epoch file before fencing.
	unreadableTimeout = 3 * time.Second
	// retryDelay is the pause after failed fencing.
	retryDelay = 200 * time.Millisecond
)

// watch monitors one instance's lease.
type watch struct {
	host     host
	instance config.Instance
	engine   engine.Engine // nil until opened
	clock    func() lease.Instant
	log      *slog.Logger
	began    lease.Instant
	probe    time.Duration // health check timeout
	first    lease.Mark    // the dead agent's last mark
	hasFirst bool
}

func (h host) newWatch(i config.Instance, probe time.Duration) *watch {
	return &watch{
		host: h, instance: i, clock: h.Clock, log: h.Logger.With("instance", i.Name), began: h.Clock(), probe: probe,
	}
}

// fenceDeadline returns when the instance must be fenced. owed is false if it needs no lease, has no epoch or is
// not the primary, or if a live agent has renewed the lease.
func (w *watch) fenceDeadline() (at lease.Instant, owed bool) {
	file, known, err := w.host.store.Epoch(w.instance.Name).Load()
	if err != nil {
		// No lease can be proven, and no agent can start with this file. But the disk may recover.
		return w.began.Add(unreadableTimeout), true
	}
	if !known || file.Epoch == 0 || file.Primary != w.host.config.Host {
		return 0, false
	}
	m := w.host.store.Mark(w.instance.Name).Load()
	if !w.hasFirst {
		w.hasFirst = true
		w.first = m
	}
	switch {
	case m.Epoch != file.Epoch:
		// There is no mark: the agent has no lease, or its directory is full. Keep waiting while an agent runs.
		if w.host.store.InUse() {
			return w.clock().Add(file.Longest), true
		}
		return w.began.Add(file.Longest), true
	case m.Endless:
		return 0, false
	case m.Until > w.first.Until && w.host.store.InUse():
		return 0, false
	}
	return m.Until, true
}

// deadlineFunc returns when an instance must be fenced, if it must.
type deadlineFunc func() (at lease.Instant, owed bool)

var errRenewed = errors.New("the lease was renewed")

// fenceDatabase fences unless the database is down or a mirror. It does so even if an agent runs: the mark shows
// no lease, and an agent writes a later mark before it uses a new lease. If that happens during the health check,
// it returns errRenewed.
func (w *watch) fenceDatabase(ctx context.Context, deadline deadlineFunc) error {
	if err := w.open(); err != nil {
		return err
	}
	looking, cancel := context.WithTimeout(ctx, w.probe)
	st, err := w.engine.Observe(looking)
	cancel()
	if err == nil && (!st.Running || st.Role == engine.RoleMirror) {
		return nil
	}
	if due, owed := deadline(); !owed || w.clock() < due {
		return errRenewed
	}
	if err := w.engine.Fence(ctx); err != nil {
		return err
	}
	w.log.WarnContext(ctx, "fenced the database: its write lease has expired")
	return nil
}

// open connects to the database unless it is connected.
func (w *watch) open() error {
	if w.engine == nil {
		w.engine = w.host.Engines[w.instance.Name]
	}
	if w.engine != nil {
		return nil
	}
	opened, err := w.host.config.Open(w.instance, w.host.Logger)
	if err != nil {
		return err
	}
	w.engine = opened
	return nil
}

// close disconnects from the database without changing it.
func (w *watch) close() {
	if w.engine != nil {
		_ = w.engine.Close() // nothing can be done about an error
		w.engine = nil
	}
}
