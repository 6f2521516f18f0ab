package conformance

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

func groupQuestions() []check {
	return []check{
		{"groups/configuration-replica", plainGroups, 0, (*run).askConfigurationReplica,
			"what does a configuration-only replica show, and does it allow a required count of 1?"},
		{"groups/configuration-replica-restart", plainGroups, needsThirdRestart, (*run).askConfigurationReplicaRestart,
			"does a configuration-only replica rejoin by itself after a restart?"},
		{"groups/offline", plainGroups, 0, (*run).askOffline,
			"how long does OFFLINE take under load, and does FAILOVER work after it?"},
		{"groups/lost-secondary", plainGroups, 0, (*run).askLostSecondary,
			"what does a new primary do without its required secondary, and can the count be lowered?"},
		{"groups/unsynchronized", plainGroups, 0, (*run).askUnsynchronized,
			"how is FAILOVER to an unsynchronized secondary refused?"},
		{"groups/suspend-reason", plainGroups, needsRestart, (*run).askSuspendReason,
			"what is the suspend reason after a forced failover and a restart?"},
		{"groups/lease-unit", leasedGroups, 0, (*run).askLeaseUnit,
			"what is the unit of write_lease_remaining_ticks, and can a lease be shortened?"},
		{"groups/lease-lapse", leasedGroups, 0, (*run).askLeaseLapse,
			"what does a lapsed write lease do to writes, open transactions and FAILOVER?"},
		{"groups/lease-restart", leasedGroups, needsRestart, (*run).askLeaseRestart,
			"which role and write lease does a primary have after a restart?"},
		{"groups/contained", containedGroups, 0, (*run).groupSwitchover,
			"can the engine switch a contained group over?"},
	}
}

func (r *run) askConfigurationReplica() []step {
	rows := func(ctx context.Context) error {
		remote, err := readReplica(ctx, r.a, r.c, r.groups[0])
		if err != nil {
			return err
		}
		lease, err := r.a.client().Lease(ctx, r.groups[0])
		if err != nil {
			return err
		}
		if r.a.major() >= tsql.Version2019 {
			r.recorder.SetBehavior("NoLeaseIsNull", !lease.Known)
		}
		r.recorder.SetBehavior("ConfigOnlyHealthy", remote.SynchronizeHealth == "HEALTHY")
		r.addFinding("the primary shows it as %s, %s, %s", remote.Mode, remote.Connected, remote.SynchronizeHealth)
		if remote.Mode != sqlserver.ModeConfigurationOnly {
			return errors.New("the engine would take it for a data replica")
		}
		return nil
	}
	// The engine compares sequence numbers with this replica before it fails over.
	sequence := r.await("compare the sequence numbers", func(ctx context.Context) error {
		primary, err := r.a.readGroup(ctx, r.groups[0])
		if err != nil {
			return err
		}
		own, err := r.c.readGroup(ctx, r.groups[0])
		if err != nil {
			return err
		}
		if own.Sequence != primary.Sequence {
			return fmt.Errorf("%s has %d and the primary %d", r.c.name, own.Sequence, primary.Sequence)
		}
		r.addFinding("it shows itself as %s, with the primary's sequence number", own.Role)
		return nil
	})
	requireOne := func(ctx context.Context) error {
		err := r.a.exec(sqlserver.GroupRequire(r.groups[0], 1))(ctx)
		forbidden := sqlserver.NumberOf(err) == errorCountForbidden
		r.recorder.SetBehavior("ConfigOnlyForbidsRequired", forbidden)
		if err != nil && !forbidden {
			return fmt.Errorf("the engine cannot make commits wait for the secondary: %w", err)
		}
		return r.answerOutcome("a required count of 1", err)
	}
	return []step{rows, requireOne, sequence}
}

func (r *run) askConfigurationReplicaRestart() []step {
	const waitSeconds = 15
	rejoins := func(ctx context.Context) error {
		alone := r.holdsWithin(ctx, waitSeconds, r.hasRole(r.c, sqlserver.GroupRoleSecondary))
		r.recorder.SetBehavior("ConfigOnlyRejoins", alone)
		if alone {
			r.addFinding("yes")
		} else {
			r.addFinding("not within %d s; it needs SET (ROLE = SECONDARY), which the engine sends", waitSeconds)
		}
		return ctx.Err()
	}
	return []step{r.killInstance(r.c), r.startInstance(r.c), rejoins, r.groupsSynchronized(r.a)}
}

func (r *run) askOffline() []step {
	const waitSeconds = 15
	third := func(ctx context.Context) error {
		alone := r.holdsWithin(ctx, waitSeconds, r.connectionIs(r.b, r.c, true))
		r.recorder.SetBehavior("SecondariesNeedReset", !alone)
		r.addFinding("the configuration-only replica follows the new primary by itself: %t", alone)
		return ctx.Err()
	}
	return []step{
		r.requireSecondaries(r.a, 1),
		r.recordOutcome("FAILOVER on the primary", 41122, r.a.exec(sqlserver.GroupFailover(r.groups[0]))),
		r.startLoad(r.a), r.timed("OFFLINE of both groups takes %v", r.takeOffline(r.a)),
		r.refusesWrites(r.a, "after OFFLINE"), r.stopLoad, r.timed("FAILOVER takes %v", r.makePrimary(r.b)),
		third, r.joinAsSecondary(r.a), r.groupsSynchronized(r.b), r.hasEveryRow(r.b),
	}
}

// askLostSecondary leaves the former primary RESOLVING, which makes it a lost secondary of the new one.
func (r *run) askLostSecondary() []step {
	const waitSeconds = 10
	state := func(ctx context.Context) error {
		var found string
		online := r.holdsWithin(ctx, waitSeconds, func(ctx context.Context) error {
			row, err := r.localCopy(ctx, r.b)
			if found = row.DatabaseState; err == nil && found != sqlserver.DatabaseOnline {
				return errors.New("it is " + found)
			}
			return err
		})
		if found == "" {
			return errors.New("the new primary does not show the state of its database")
		}
		r.recorder.SetBehavior("RecoveryNeedsSecondaries", !online)
		r.addFinding("its database is %s", found)
		return nil
	}
	return []step{
		r.requireSecondaries(r.a, 1), r.acceptsWrites(r.a), r.takeOffline(r.a), r.a.stopEndpoint, r.failOverTo(r.b),
		r.needsSecondary(r.b, state),
		r.timed("lowering the count to 0 restores writes in %v", r.all(r.requireSecondaries(r.b, 0), r.acceptsWrites(r.b))),
		r.hasEveryRow(r.b), r.a.startEndpoint, r.joinAsSecondary(r.a), r.groupsSynchronized(r.b),
	}
}

func (r *run) askUnsynchronized() []step {
	database := r.databases[0]
	failOver := func(ctx context.Context) error {
		err := r.b.exec(sqlserver.GroupFailover(r.groups[0]))(ctx)
		found := sqlserver.NumberOf(err)
		r.recorder.SetBehavior("Unsynchronized41134", found == 41134)
		switch {
		case err == nil:
			return errors.New("FAILOVER to a suspended secondary was accepted")
		case found != 41134 && found != 41142:
			return fmt.Errorf("expected error 41134 or 41142, got: %w", err)
		}
		return r.answerOutcome("FAILOVER to a suspended secondary", err)
	}
	return []step{
		r.b.admin(tsql.SuspendDatabase(database)), r.awaitSuspended(r.b, new(string)), r.acceptsWrites(r.a), failOver,
		r.b.exec(sqlserver.HadrResume(database)), r.groupsSynchronized(r.a),
	}
}

// awaitSuspended waits until the first database is suspended on s, and stores the reason.
func (r *run) awaitSuspended(s *server, reason *string) step {
	return r.await("wait for the suspension on "+s.name, func(ctx context.Context) error {
		row, err := r.localCopy(ctx, s)
		if err == nil && !row.Suspended {
			return fmt.Errorf("%s is %s and not suspended", row.Database, row.State)
		}
		*reason = row.SuspendReason
		return err
	})
}

func (r *run) askSuspendReason() []step {
	var before, after string
	judge := func(context.Context) error {
		r.recorder.SetBehavior("KeepSuspendReason", after == before)
		r.addFinding("%s, and after a restart %s", before, after)
		for _, reason := range []string{before, after} {
			if slices.Contains([]string{"SUSPEND_FROM_REDO", "SUSPEND_FROM_APPLY", "SUSPEND_FROM_CAPTURE"}, reason) {
				return fmt.Errorf("the engine resumes a database after %s, which could discard commits", reason)
			}
		}
		return nil
	}
	return []step{
		r.takeOffline(r.a), r.b.admin(statementsFor(r.groups, tsql.ForceFailover)...),
		r.await("wait for the forced failover", r.hasRole(r.b, sqlserver.GroupRolePrimary)),
		r.reconnectSecondary(r.b, r.c), r.joinAsSecondary(r.a), r.awaitSuspended(r.a, &before),
		r.killInstance(r.a), r.startInstance(r.a), r.joinAsSecondary(r.a), r.awaitSuspended(r.a, &after), judge,
		r.await("resume", r.a.exec(statementsFor(r.databases, sqlserver.HadrResume)...)), r.groupsSynchronized(r.b),
	}
}
