package agent

import (
	"context"
	"errors"
	"time"

	"github.com/witnessd/witnessd/agent/fencing"
	"github.com/witnessd/witnessd/agent/lease"
)

// This file has the order in which a write lease opens a database, and in which a fence closes it. No step goes through
// another goroutine's queue.

// fenceTimeout bounds fencing. It is less than the smallest safety margin (guard) that a policy allows.
const fenceTimeout = 190 * time.Millisecond

// kernelFence keeps the released type of [Options.Kernel].
type kernelFence interface{ fencing.Kernel }

// renewLease saves a write lease, and passes it to the fence's timer, the engine, the virtual IPs and the kernel fence.
func (i *instance) renewLease(ctx context.Context, r lease.Renew) error {
	if err := i.writeMark(ctx, r); err != nil {
		return err
	}
	i.fence.Renew(r.Until, r.Endless)
	i.routes.ClearClosing()
	i.fences.RenewEngineLease(&i.state, r)
	i.routes.ExtendAddresses(r)
	i.fences.OpenForWrites(ctx, r)
	return nil
}

// writeMark saves the lease expiry. A full or read-only run_dir must not cause an outage: a missing mark, or one
// that expires before the lease, only makes the next agent process more conservative.
func (i *instance) writeMark(ctx context.Context, r lease.Renew) error {
	err := i.mark.Write(r)
	i.fences.SetMarkError(err)
	if err == nil {
		i.marked = lease.Mark(r)
		i.unmarked = false
		return nil
	}
	switch failed := i.mark.Clear(); {
	case failed == nil:
		i.marked = lease.Mark{}
	case i.marked.Epoch == r.Epoch && !r.Endless && (i.marked.Endless || i.marked.Until > r.Until):
		return errors.Join(err, failed)
	}
	if !i.unmarked {
		i.unmarked = true
		i.log.ErrorContext(ctx, "could not save the lease expiry; an agent restart will stop the database", "error", err)
	}
	return nil
}

// retryMark saves a lease that could not be saved before. A lease without expiry has no renewal that would.
func (i *instance) retryMark(ctx context.Context, now lease.Instant) error {
	if !i.unmarked {
		return nil
	}
	until, endless, ok := i.state.ServeUntil(now)
	if !ok {
		return nil
	}
	return i.writeMark(ctx, lease.Renew{Epoch: i.state.File.Epoch, Until: until, Endless: endless})
}

// mayArm enforces rule R8 for the fences and the virtual IPs: from the moment arming is requested, access must expire
// by itself, even if this process hangs.
func (i *instance) mayArm() bool {
	return i.routes.AreAddressesBounded() && i.fences.IsBounded(&i.state)
}

// stopNow fences by every available means, fastest first. It is the callback of [fence.Fence], and runs on its
// goroutines when the lease expires or fenceInstance calls Shut.
func (i *instance) stopNow(ctx context.Context) error {
	i.routes.MarkClosing()
	i.fences.StopRenewing()
	i.routes.ClearGate()
	// Last, because the packets that close client sessions are sent from the virtual IP.
	defer i.routes.DropAddresses(ctx)
	return i.fences.Shut(ctx)
}

func (a *Agent) fenceInstance(ctx context.Context, i *instance, why string) {
	began := a.clock()
	i.routes.SetFenceReason(why)
	i.routes.MarkClosing()
	a.publishStopping(i.name)
	err := i.fence.Shut(context.WithoutCancel(ctx))
	took := a.clock().Sub(began).Round(time.Millisecond)
	a.metrics.Fences.Inc()
	if err != nil {
		// hold requests the fence again after every health check that finds a running primary.
		i.log.ErrorContext(ctx, "fence failed", "why", why, "took", took, "error", err)
		return
	}
	i.log.WarnContext(ctx, "fenced", "why", why, "took", took)
	if err := i.mark.Clear(); err != nil {
		i.log.WarnContext(ctx, "could not clear the saved lease expiry", "error", err)
	}
}

// fenceAll fences every database that may be accepting writes, before the agent exits with an error. An unsaved
// change may be this host's demotion, so the database's observed role counts too.
func (a *Agent) fenceAll(ctx context.Context, why string) {
	for _, i := range a.instances {
		now := a.clock()
		st := i.state.Status(now)
		bound := i.managed && st.Managed && !i.state.Report(now).Unmanaged
		if bound && (st.Primary || i.health.LastSeen().Role == lease.RolePrimary) {
			a.fenceInstance(ctx, i, why)
		}
	}
}

// dropKernel removes the kernel fence of an earlier configuration. Databases without a write lease are fenced first,
// because its table may be all that blocks their clients.
func (a *Agent) dropKernel(ctx context.Context) {
	if !a.fences.HasLeftoverTable() {
		return
	}
	for _, i := range a.instances {
		if _, _, ok := i.state.ServeUntil(a.clock()); ok || !i.managed || i.state.File.Epoch == 0 {
			continue
		}
		if seen, err := i.health.Observe(ctx); err == nil && (!seen.Running || seen.Role == lease.RoleMirror) {
			continue
		}
		a.fenceInstance(ctx, i, "the kernel fence is being removed, and this host has no write lease")
	}
	a.fences.RemoveLeftoverTable(ctx)
}
