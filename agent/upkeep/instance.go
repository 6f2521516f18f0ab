package upkeep

import (
	"context"
	"log/slog"
	"sync"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/internal/protocol"
)

// Options are what the upkeep of one database depends on.
type Options struct {
	Host, Instance string
	Engine         engine.Engine
	Store          state.Store
	Log            *slog.Logger
	// AcceptedDifferences is the configuration key of that name.
	AcceptedDifferences []string
	// OnChange is called from the background when there is something new to report.
	OnChange func()
}

// Instance is the upkeep of one database. Only the loop may call its methods, and none of them but Wait blocks.
type Instance struct {
	o       Options
	running sync.WaitGroup

	settings  *settingsSync
	former    *formerMirror
	units     *packageUnits
	stopOrder stopOrder
}

// New returns an instance that changes nothing before Start.
func New(o Options) *Instance {
	return &Instance{
		o: o, settings: newSettingsSync(o.Engine, o.Log, o.OnChange), units: newPackageUnits(o.Engine, o.Log),
		former:    newFormerMirror(o.Engine, o.Store.Retired(o.Instance), o.Log),
		stopOrder: stopOrder{engine: o.Engine, log: o.Log},
	}
}

// Start works until ctx is canceled.
func (u *Instance) Start(ctx context.Context) {
	u.stopOrder.spawn = func(work func(context.Context)) { u.running.Go(func() { work(ctx) }) }
	u.running.Go(func() { u.settings.run(ctx) })
	u.running.Go(func() { u.former.run(ctx) })
	u.running.Go(func() { u.units.run(ctx) })
}

// Wait returns when all work has ended.
func (u *Instance) Wait() { u.running.Wait() }

// SetPaired records whether the instance is in a pair.
func (u *Instance) SetPaired(paired bool) {
	u.former.setPaired(paired)
	u.units.setPaired(paired)
}

// HasLeftPair reports whether the instance is recorded as a former mirror.
func (u *Instance) HasLeftPair() bool { return u.former.file.Exists() }

// RecordObservation must be called with every health check.
func (u *Instance) RecordObservation(e lease.Observation) {
	u.former.observe(e)
	u.settings.observe(e)
}

// OrderShutdown has systemd stop the agent before the database, once for each of its runs.
func (u *Instance) OrderShutdown(seen *lease.Observation) { u.stopOrder.orderShutdown(seen) }

// LeavePair must precede the removal of the epoch file, or a crash in between would leave a former mirror running.
func (u *Instance) LeavePair(ctx context.Context, pair lease.File, now lease.Instant) {
	u.former.leave(ctx, u.o.Host, u.o.Instance, pair, now)
}

// SetSettings must be called with each answer about the pair, and with "" when that is removed. want is nil if the host
// has reported the current revision.
func (u *Instance) SetSettings(pair string, want *engine.Shared) { u.settings.setDesired(pair, want) }

// Settings returns how far the shared settings are applied.
func (u *Instance) Settings() engine.SharedState { return u.settings.currentState() }

// SetSettingsCheck must follow each SetSettings for a pair. order is nil unless the witness asks for a dry run.
func (u *Instance) SetSettingsCheck(order *protocol.SettingsOrder) { u.settings.setCheck(order) }

// SettingsCheck returns the result of the dry run that the witness asks for, or nil.
func (u *Instance) SettingsCheck() *protocol.SettingsResult { return u.settings.checkResult() }
