package availability

import (
	"context"
	"errors"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// fenceTimeout bounds a fence without a deadline.
	fenceTimeout = 300 * time.Millisecond
	// fencePollInterval is the time between two readings of the roles during a fence.
	fencePollInterval = 10 * time.Millisecond
)

// Stop takes the groups offline here. The instance keeps running with RESOLVING or secondary replicas, which a
// restart cannot make primary. If that fails, Stop shuts down the process.
func (e *Engine) Stop(ctx context.Context) error {
	return e.Perform(ctx, "stop", func(ctx context.Context) error {
		e.endTerm()
		l, err := e.poll(ctx)
		switch {
		case errors.Is(err, sqlserver.ErrStopped):
			return e.WaitIdle(ctx)
		case err != nil || e.failoverPending.Load():
		case l.all(view.isOffline):
			return e.WaitIdle(ctx)
		case l.all(func(v view) bool { return v.Group.ClusterType == sqlserver.ClusterExternal }):
			if _, err = e.applyChange(ctx, goOffline()); err == nil {
				return nil
			}
			e.Log.WarnContext(ctx, "cannot take the group offline; stopping SQL Server", "error", err)
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := e.End(ctx); err != nil {
			return err
		}
		e.processEnded()
		return nil
	})
}

// Fence takes the groups offline and verifies it. If SQL Server is too slow, Fence kills the process and waits
// until the kernel reports the exit. Only queries sent after the call began count as proof.
func (e *Engine) Fence(ctx context.Context) error {
	begun := clock.Now()
	defer e.BeginFence()()
	e.endTerm()
	e.lease.setAgentLease(0)
	if e.tryOffline(ctx) {
		e.Log.InfoContext(ctx, "fenced: the group is offline", "took", clock.Since(begun).String())
		return nil
	}
	if err := e.Kill(ctx); err != nil {
		return err
	}
	e.processEnded()
	e.Log.WarnContext(ctx, "fenced: killed SQL Server because the group did not go offline in time", "took",
		clock.Since(begun).String())
	return nil
}

// tryOffline reports whether every group is confirmed to reject writes here. OFFLINE returns before the role has
// changed, so the roles are polled while time remains.
func (e *Engine) tryOffline(ctx context.Context) bool {
	if e.Starting() || e.failoverPending.Load() {
		return false // it could still become primary after the roles were read
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = clock.Now().Add(fenceTimeout)
	}
	// Reserve the other half of the time for killing the process and confirming its exit.
	ctx, cancel := context.WithTimeout(ctx, deadline.Sub(clock.Now())/2)
	defer cancel()
	e.mu.Lock()
	groups := e.last.views
	e.mu.Unlock()
	sent := map[string]bool{}
	for {
		for _, v := range groups {
			if !v.isPrimary() || sent[v.name] {
				continue
			}
			sent[v.name] = true
			if err := retryOnce(ctx, func() error { return e.urgent.Exec(ctx, sqlserver.GroupOffline(v.name)) }); err != nil {
				e.Log.DebugContext(ctx, "cannot take the group offline", "group", v.name, "error", err)
			}
		}
		err := retryOnce(ctx, func() (err error) {
			groups, err = e.readRoles(ctx)
			return err
		})
		switch {
		case err != nil || groups.any(cannotGoOffline):
			return false
		case groups.all(view.isOffline):
			return true
		case clock.Sleep(ctx, fencePollInterval) != nil:
			return false
		}
	}
}

// readRoles reads the groups without their replicas and databases, in one round trip.
func (e *Engine) readRoles(ctx context.Context) (views, error) {
	rows, err := e.urgent.GroupRows(ctx)
	states := make([]sqlserver.GroupState, len(rows))
	for i, r := range rows {
		states[i].Group = r
	}
	groups, _ := selectGroups(e.Config.GroupNames(), states)
	groups, _ = groups.splitMissing()
	return groups, err
}

// cannotGoOffline reports whether the group can only be fenced by killing the process.
func cannotGoOffline(v view) bool {
	becomesPrimary := !v.isPrimary() && v.Group.OperationalState == pendingFailover
	return !v.known || v.Group.ClusterType != sqlserver.ClusterExternal || becomesPrimary
}
