package availability

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// stuckTimeout is how long a change of a group's configuration may take before it is reported.
const stuckTimeout = 5 * time.Second

// task is the state shared by a plan's steps. In a dry run the snapshot comes from the health check that started
// it.
type task struct {
	snapshot
	peer   engine.Peer
	rights error // in a dry run: why a new connection could not alter the groups
	proven bool  // after a handover: the mirror has every acknowledged commit
}

func checkRights(_ context.Context, t *task) error { return t.rights }

// checkReadiness returns the latest result of the dry runs for the instance's role, and starts the next round.
func (e *Engine) checkReadiness(ctx context.Context, l snapshot) []engine.Warning {
	primary := l.any(view.isPrimary)
	synchronized := l.all(view.isSynchronized)
	upstream := ""
	if l.all(view.isReplicating) {
		e.mu.Lock()
		upstream = e.upstream
		e.mu.Unlock()
	}
	// A cached result is invalid once the instance has made progress toward readiness.
	subject := fmt.Sprint(l.run, primary, synchronized, e.commitMode(l), upstream, l.all(view.thirdConnected))
	list := e.readiness.Warnings(ctx, e.Instance, subject, func(ctx context.Context) []engine.Warning {
		t := &task{snapshot: l}
		t.rights = e.CheckLogin(ctx, sqlserver.RightServerState, sqlserver.RightDefinition, sqlserver.RightGroup)
		list := e.InstanceWarnings(ctx, upstream)
		if !primary {
			return append(list, e.promotePlan.Check(ctx, t)...)
		}
		if err := e.urgent.Warm(ctx); err != nil {
			e.Log.DebugContext(ctx, "no connection is ready for a fence", "error", err)
		}
		if e.promoted.Load() {
			e.Spawn(func() { e.third.reconnect(context.WithoutCancel(ctx), l.views) })
		}
		list = append(list, e.releasePlan.Check(ctx, t)...)
		if synchronized && e.commitMode(l) == engine.CommitsHeld { // Otherwise the pair already shows as not armed.
			list = append(list, e.handoverPlan.Check(ctx, t)...)
		}
		return list
	})
	starters, known := e.readiness.StartWarnings(ctx, e.Instance)
	if !known && !slices.ContainsFunc(list, func(w engine.Warning) bool { return w.NotReady }) {
		list = append(list, warning.ChecksPending.With("the search for another cluster manager is still running", ""))
	}
	return slices.Concat(list, service.Advisory(starters), e.configurationWarnings(l))
}

// configurationWarnings reports problems with earlier changes of the groups' configuration.
func (e *Engine) configurationWarnings(l snapshot) (list []engine.Warning) {
	e.mu.Lock()
	since := e.configuring
	e.mu.Unlock()
	if !since.IsZero() && clock.Since(since) > stuckTimeout {
		list = append(list, warning.ConfigurationChangeStuck.With(fmt.Sprintf("a change of the group's configuration has "+
			"not ended for %v", clock.Since(since).Round(time.Second)), "bring back a majority of the group's replicas"))
	}
	if e.countRefused.Load() && l.all(view.isPrimary) {
		list = append(list, warning.RequiredCountRefused.With(
			"this server refuses REQUIRED_SYNCHRONIZED_SECONDARIES_TO_COMMIT = 1 (error 47108), so SQL Server "+
				"decides when to commit without the mirror; the sequence numbers then keep the mirror from being promoted",
			""))
	}
	return list
}
