package conformance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// lapseMarginSeconds is how long after the end of a lease a write may still be acknowledged in these checks. It covers
// a renewal that was under way and the polling.
const lapseMarginSeconds = 5

func (r *run) askLeaseUnit() []step {
	// The client takes a tick for 100 ns, so ticks of a millisecond make the lease look this many times shorter.
	const ticksPerMillisecond = 10_000
	unit := func(ctx context.Context) error {
		lease, err := r.a.client().Lease(ctx, r.groups[0])
		if err != nil {
			return err
		}
		plausible := func(left time.Duration) bool { return left > r.Second && left <= writeLease+time.Second }
		switch {
		case lease.Known && plausible(lease.Left):
			r.addFinding("100 ns")
		case lease.Known && lease.Left < time.Second && plausible(lease.Left*ticksPerMillisecond):
			r.addFinding("1 ms")
		default:
			return fmt.Errorf("a lease of %d s reads as %v (known: %t)", leaseSeconds, lease.Left, lease.Known)
		}
		r.recorder.SetBehavior("LeaseInMilliseconds", !plausible(lease.Left))
		return nil
	}
	return []step{
		r.setLeases(r.a), unit,
		r.recordOutcome("shortening it", 47119, r.a.exec(sqlserver.GroupLease(r.groups[0], time.Second))),
	}
}

// leaseEndsWrites waits for the lease that is no longer renewed to lapse, and fails if s still acknowledges writes.
func (r *run) leaseEndsWrites(s *server) step {
	return r.all(sleepStep(r.seconds(leaseSeconds+lapseMarginSeconds)), r.refusesWrites(s, "after the lease has lapsed"))
}

func (r *run) askLeaseLapse() []step {
	// The transaction begins under the lease and commits after it.
	transaction := func(ctx context.Context) error {
		elapsed := startStopwatch()
		insert := r.a.admin(tsql.SlowInsert(r.databases[0], table, "open", writeLease+lapseMarginSeconds*time.Second))
		switch err := withTimeout(r.seconds(leaseSeconds+lapseMarginSeconds+blockedSeconds), insert)(ctx); {
		case err == nil:
			return errors.New("an open transaction committed after the lease had lapsed, so the lease does not fence")
		case elapsed() < r.seconds(leaseSeconds/2):
			return fmt.Errorf("the transaction failed long before the lease lapsed: %w", err)
		default:
			r.addFinding("an open transaction gets %s", describeFailure(err))
			return ctx.Err()
		}
	}
	state := func(ctx context.Context) error {
		group, err := r.a.readGroup(ctx, r.groups[0])
		if err != nil {
			return err
		}
		row, err := r.localCopy(ctx, r.a)
		r.addFinding("the views show %s and %s", group.Role, row.DatabaseState)
		return err
	}
	try := func(what, behavior string, statement step) step {
		return func(ctx context.Context) error {
			err := statement(ctx)
			r.recorder.SetBehavior(behavior, err == nil)
			return r.answerOutcome(what, err)
		}
	}
	lapse := func(ctx context.Context) error {
		elapsed := startStopwatch()
		if err := transaction(ctx); err != nil {
			return err
		}
		return sleepStep(r.seconds(leaseSeconds+lapseMarginSeconds) - elapsed())(ctx)
	}
	return []step{
		r.acceptsWrites(r.a), r.stopRenewing, r.setLeases(r.a), lapse,
		r.refusesWrites(r.a, "after the lease has lapsed"), state,
		try("a configuration change", "AlterWithoutLease", r.a.exec(sqlserver.GroupRequire(r.groups[0], 0))),
		r.timed("a renewal restores writes in %v", r.all(r.failOverTo(r.a), r.acceptsWrites(r.a))),
		r.groupsSynchronized(r.a), r.takeOffline(r.a),
		try("FAILOVER without a lease", "FailoverWithoutLease", r.b.exec(sqlserver.GroupFailover(r.groups[0]))),
		r.failOverTo(r.b), r.joinAsSecondary(r.a), r.groupsSynchronized(r.b), r.hasEveryRow(r.b),
	}
}

func (r *run) askLeaseRestart() []step {
	lease := func(ctx context.Context) error {
		lease, err := r.a.client().Lease(ctx, r.groups[0])
		r.recorder.SetBehavior("UnsetLeaseIsZero", lease.Known)
		if lease.Known {
			r.addFinding("it is RESOLVING, with %v of lease left", lease.Left)
		} else {
			r.addFinding("it is RESOLVING, and the lease is NULL")
		}
		return err
	}
	return []step{
		r.stopRenewing, r.killInstance(r.a), r.startInstance(r.a),
		r.await("wait for the groups", r.hasRole(r.a, sqlserver.GroupRoleResolving)), lease,
		r.refusesWrites(r.a, "after the restart"),
		r.failOverTo(r.a), r.reconnectSecondary(r.a, r.b), r.groupsSynchronized(r.a),
	}
}
