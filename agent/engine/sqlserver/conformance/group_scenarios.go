package conformance

import (
	"context"
	"errors"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// groupScenarios run the engine on two groups that fail over together.
func groupScenarios() []check {
	return []check{
		{"groups/statements", bestGroups, 0, (*run).groupStatements, "the client reads every view and runs the probe"},
		{"groups/hold", bestGroups, 0, (*run).groupHold,
			"held commits are not acknowledged without the secondary, and released ones are"},
		{"groups/switchover", bestGroups, 0, (*run).groupSwitchover, "a switchover of both groups under load loses no row"},
		{"groups/failover", bestGroups, needsRestart, (*run).groupFailover,
			"a failover after a crash loses no row, and the former primary rejoins"},
		{"groups/fence", bestGroups, 0, (*run).groupFence, "the fence ends writes, and the fenced host rejoins"},
		{"groups/stale-secondary", bestGroups, 0, (*run).groupStaleSecondary,
			"a secondary that lacks commits is not promoted"},
		{"groups/write-lease", leasedGroups, 0, (*run).groupWriteLease,
			"the engine keeps the write lease alive, and writes end when it stops"},
		{"groups/lease-timing", leasedGroups, 0, (*run).groupLeaseTiming,
			"a default pair's write lease of 2 s refuses no write, before and after a failover"},
		{"groups/rights", bestGroups, needsSQLLogins, (*run).groupRights,
			"the login of create-login.sql suffices for the queries and a switchover"},
	}
}

func (r *run) groupStatements() []step {
	return []step{
		r.acceptsWrites(r.a), r.withClient(r.a, nil, r.readCommonViews),
		r.withClient(r.a, nil, r.readGroupViews), r.withClient(r.b, nil, r.readGroupViews),
	}
}

func (r *run) groupHold() []step {
	return []step{
		r.armPair(nil), r.acceptsWrites(r.a), r.disconnectSecondary(r.b), r.needsSecondary(r.a),
		r.timed("the release restores writes in %v", r.all(r.releaseCommits(r.a), r.acceptsWrites(r.a))),
		r.b.startEndpoint, r.follow(r.b), r.holdCommits(r.a),
	}
}

func (r *run) groupSwitchover() []step { return append([]step{r.armPair(nil)}, r.switchover()...) }

func (r *run) groupFailover() []step {
	return []step{
		r.armPair(nil), r.startLoad(r.a), r.crash(r.a), r.stopLoad, r.takeOver(r.peerOf(r.b)), r.follow(r.a),
		r.holdCommits(r.b),
	}
}

func (r *run) groupFence() []step {
	return []step{
		r.armPair(nil), r.startLoad(r.a), r.timed("the fence takes %v", r.fence(r.a)),
		r.refusesWrites(r.a, "after the fence"),
		r.stopLoad, r.takeOver(r.peerOf(r.b)), r.follow(r.a), r.holdCommits(r.b),
	}
}

// groupStaleSecondary reconnects the secondary only after the primary is offline, so that it cannot catch up.
func (r *run) groupStaleSecondary() []step {
	refuse := r.callEngine("refuse to promote", r.b, func(ctx context.Context, e engine.Engine) error {
		switch err := e.Promote(ctx, r.peerOf(r.b)); {
		case err == nil:
			return finalError{errors.New("the engine promoted a secondary that lacks acknowledged commits")}
		case !errors.Is(err, engine.ErrNoData):
			return err
		}
		r.addFinding("the promotion is refused")
		return nil
	})
	return []step{
		r.armPair(nil), r.disconnectSecondary(r.b), r.releaseCommits(r.a), r.acceptsWrites(r.a), r.fence(r.a),
		r.b.startEndpoint,
		r.extendOn(r.b), refuse, r.hasRole(r.b, sqlserver.GroupRoleSecondary),
		r.promote(r.a), r.follow(r.b), r.holdCommits(r.a), r.hasEveryRow(r.a),
	}
}

func (r *run) groupWriteLease() []step {
	outlast := sleepStep(r.seconds(leaseSeconds + lapseMarginSeconds))
	return []step{
		r.armPair(nil), outlast, r.acceptsWrites(r.a),
		r.stopRenewing, r.leaseEndsWrites(r.a),
		r.timed("a renewal restores writes in %v", r.all(r.promote(r.a), r.acceptsWrites(r.a))),
	}
}

func (r *run) groupRights() []step {
	create, login := r.createLogin(groupsLogin, sqlserver.ModeAvailability)
	return append([]step{
		create, r.withClient(r.a, login, r.readCommonViews), r.withClient(r.a, login, r.readGroupViews),
		r.withClient(r.b, login, r.readGroupViews), r.armPair(login),
	}, r.switchover()...)
}
