package fencing

import (
	"context"
	"log/slog"
	"sync"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
)

// InstanceOptions are what the fences of one database depend on.
type InstanceOptions struct {
	Config config.Instance
	Engine engine.Engine
	Log    *slog.Logger
	// SetGateAnswers and SetGateSessions pass the decisions of rule R30 to the instance's gate.
	SetGateAnswers  func(lease.Answers)
	SetGateSessions func(lease.SessionDecision)
	// HasLeft asks the agent at an address whether it knows that it has left a pair.
	HasLeft func(ctx context.Context, address, pair string) bool
	// OnDeparted is called from the background with a host that the loop must pass to DropDeparted.
	OnDeparted func(state.Departed)
}

// Instance holds the fences of one database. The loop owns it, except that StopRenewing and Shut are safe for
// concurrent use.
type Instance struct {
	host    *Host
	o       InstanceOptions
	running sync.WaitGroup

	kernel   kernelRules
	barred   *barredHosts
	extender *leaseExtender
	withhold withholding

	markErr            error // of the latest attempt to save the lease expiry
	wantsExclusiveGate bool  // cached, because every loop iteration needs it
}

// NewInstance continues with what the previous agent process has left. file is zero without a pair.
func (h *Host) NewInstance(o InstanceOptions, file lease.File) *Instance {
	return &Instance{
		host: h, o: o, wantsExclusiveGate: o.Config.Spec().WantsExclusiveGate,
		kernel:   kernelRules{name: o.Config.Name, table: h.o.Config.Fence.Table, log: o.Log, fence: h.currentKernel()},
		barred:   h.loadBarredHosts(o.Config.Name, file),
		extender: newExtender(o.Engine, h.o.Clock, o.Log),
	}
}

// Start extends the engine's own lease, if it has one, until ctx is canceled.
func (f *Instance) Start(ctx context.Context) { f.running.Go(func() { f.extender.run(ctx) }) }

// Wait returns when the work that Start began has ended.
func (f *Instance) Wait() { f.running.Wait() }

// UpdateRules installs or updates the kernel's rules once the pair has an epoch. A forming pair is not fenced.
func (f *Instance) UpdateRules(ctx context.Context, s *lease.State) {
	if f.kernel.fence == nil || s.File.Epoch == 0 {
		return
	}
	service := addRunningAddresses(f.host.kernelService(f.o.Config, f.barred), f.o.Engine)
	f.kernel.installRules(ctx, service, s, f.host.o.Clock())
}

// RetryRules repeats an update that the kernel has rejected, if that is due.
func (f *Instance) RetryRules(ctx context.Context, s *lease.State, now lease.Instant) {
	if f.kernel.err != nil && now >= f.kernel.retryAt {
		f.UpdateRules(ctx, s)
	}
	f.kernel.logOnceActive(ctx)
}

// RemoveRules opens the port of an instance that has left its pair.
func (f *Instance) RemoveRules(ctx context.Context) { f.kernel.removeRules(ctx) }

// NextUpdate returns when the loop must wake up for these fences.
func (f *Instance) NextUpdate(s *lease.State) lease.Instant {
	next := lease.Never
	if f.withhold.enabled && s.File.Pair != "" {
		next = f.withhold.next
	}
	if f.kernel.err != nil {
		next = min(next, f.kernel.retryAt)
	}
	return next
}

// RenewEngineLease passes a write lease to an engine that needs to know it. It does not wait for the database.
func (f *Instance) RenewEngineLease(s *lease.State, r lease.Renew) {
	if aware, ok := f.o.Engine.(engine.LeaseAware); ok {
		aware.SetLease(s.File.Timing.Lease)
	}
	f.extender.renewLease(r)
}

// StopRenewing lets the engine's own lease expire.
func (f *Instance) StopRenewing() { f.extender.stopRenewing() }

// OpenForWrites opens the port for a write lease.
func (f *Instance) OpenForWrites(ctx context.Context, r lease.Renew) { f.kernel.openForWrites(ctx, r) }

// UpdateReaders admits readers to a standby, or shuts them out. It must follow every step.
func (f *Instance) UpdateReaders(s *lease.State) {
	f.kernel.openForReads(s, f.host.o.Clock(), f.host.o.Config.Fence.MirrorReads)
}

// IsBounded reports whether clients would be cut off at the end of a lease even if this process hung.
func (f *Instance) IsBounded(s *lease.State) bool {
	if f.kernel.on.Load() && !f.kernel.fence.Bounded(f.kernel.name) {
		return false
	}
	level, _ := f.Level(s)
	if level == fence.LevelWatchdog {
		return f.host.supervisorFences(s) || f.host.guardStatus().Running
	}
	return level != fence.LevelNone
}

// Shut closes the port and stops the database, both at once.
func (f *Instance) Shut(ctx context.Context) error {
	if !f.kernel.on.Load() {
		return f.o.Engine.Fence(ctx)
	}
	shut := make(chan error, 1)
	go func() { shut <- f.kernel.fence.Shut(f.kernel.name) }()
	err := f.o.Engine.Fence(ctx)
	if failed := <-shut; failed != nil {
		f.o.Log.WarnContext(ctx, "could not close the kernel fence immediately; retrying", "error", failed)
	}
	return err
}
