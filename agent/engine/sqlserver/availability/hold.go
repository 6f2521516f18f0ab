package availability

import (
	"context"
	"errors"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
)

// errorCountRefused is returned by a server that allows no required count beside a configuration-only replica.
const errorCountRefused = 47108

// HoldCommits makes commits wait until the secondary has hardened them. It returns nil only after reading back
// the setting and a synchronized secondary. It fails while the secondary is catching up, because SQL Server would
// reject clients until then.
func (e *Engine) HoldCommits(ctx context.Context, peer engine.Peer) error {
	return e.Perform(ctx, "hold commits", func(ctx context.Context) error {
		e.lease.setPairLease(peer.Lease)
		l, err := e.poll(ctx)
		if err != nil {
			return err
		}
		if err := e.checkGroups(l, peer); err != nil {
			return err
		}
		if !l.all(view.isPrimary) {
			return errors.New("this replica is not the primary")
		}
		if err := e.checkHoldable(l); err != nil {
			return err
		}
		if why := l.firstProblem(notSynchronizedReason); why != "" && !l.all(view.requiresMirror) {
			return fmt.Errorf("the mirror is not synchronized yet: %s", why)
		}
		if err := e.memory.Change(func(m *stored) { m.Alone = "" }); err != nil {
			return err
		}
		if err := e.requireMirror(ctx, l); err != nil {
			return err
		}
		if l, err = e.poll(ctx); err != nil {
			return err
		}
		if why := l.firstProblem(notSynchronizedReason); why != "" {
			// The agent decides whether commits keep waiting: it updates the witness's record before it releases
			// them.
			return fmt.Errorf("commits wait for the mirror, which is not synchronized: %s", why)
		}
		return nil
	})
}

// checkHoldable returns an error if the pair cannot be armed regardless of the required count.
func (e *Engine) checkHoldable(l snapshot) error {
	if why := delaysDurability(l.states); why != "" {
		return errors.New(why)
	}
	return e.lease.checkFits()
}

// requireMirror sets the required count to 1.
//
// Microsoft's pages allow that beside a configuration-only replica, and the text of error 47108 does not. A server that
// refuses is left at 0, Microsoft's default for this layout. It then records at a majority that the mirror is not
// synchronized before it commits alone, so that proveCurrent or error 41142 refuses a failover that would lose commits.
func (e *Engine) requireMirror(ctx context.Context, l snapshot) error {
	e.regainMajority(ctx, l)
	_, err := e.applyChange(ctx, requireSecondaries(1))
	refused := sqlserver.NumberOf(err) == errorCountRefused && l.all(view.hasThird)
	if err != nil && !refused {
		return err
	}
	e.countRefused.Store(refused)
	return nil
}

func (v view) requiresMirror() bool { return v.Group.Required > 0 }

// regainMajority brings the configuration-only replica back before a change that lacks the mirror's vote.
func (e *Engine) regainMajority(ctx context.Context, l snapshot) {
	if !l.all(view.isAttached) {
		e.third.reconnect(ctx, l.views)
	}
}

// ReleaseCommits lets the primary commit without the mirror, including waiting commits. The agent calls it only
// after the witness has recorded that the mirror cannot be promoted.
func (e *Engine) ReleaseCommits(ctx context.Context) error {
	return e.Perform(ctx, "release commits", func(ctx context.Context) error { return e.releasePlan.Run(ctx, &task{}) })
}

func (e *Engine) newReleasePlan() *supervisor.Plan[*task] {
	return supervisor.NewPlan(supervisor.Release,
		supervisor.Required("majority", checkThirdVotes, func(ctx context.Context, t *task) (err error) {
			t.snapshot, err = e.poll(ctx)
			if err == nil {
				e.regainMajority(ctx, t.snapshot)
			}
			return err
		}),
		supervisor.Required("required_count", checkRights, e.lowerCount),
	)
}

// checkThirdVotes checks that the primary would have a majority without the mirror.
func checkThirdVotes(_ context.Context, t *task) error {
	for _, v := range t.views {
		if third, ok := v.configReplica(); ok && !v.thirdConnected() {
			return supervisor.WithRemedy(fmt.Errorf("%s, the configuration-only replica of %s, is not connected, and without "+
				"it there is no failover either", third.Server, v.name),
				"start that instance, and check its endpoint and the CONNECT grants on it; the agent makes it rejoin")
		}
	}
	return nil
}

func (e *Engine) lowerCount(ctx context.Context, _ *task) error {
	l, err := e.applyChange(ctx, requireSecondaries(0))
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w. SQL Server changes a group's configuration only while more than half of its replicas "+
			"answer: bring back the mirror or the configuration-only replica", err)
	}
	if err != nil {
		return err
	}
	e.Log.InfoContext(ctx, "commits are acknowledged without the mirror", "groups", e.Config.GroupNames())
	e.memory.Set(func(m *stored) { m.Alone = l.run })
	e.memory.SaveBeside(e.Instance, "after an agent restart, commits would briefly wait for the mirror again")
	return nil
}

// LetGo releases commits and deletes the engine's state. The groups accept writes until the instance stops. Like
// any group with CLUSTER_TYPE = EXTERNAL, they then start as RESOLVING and need a manual failover.
func (e *Engine) LetGo(ctx context.Context) error {
	return e.Perform(ctx, "let go", func(ctx context.Context) error {
		l, err := e.poll(ctx)
		if err != nil {
			return err
		}
		if l.all(view.isPrimary) {
			if err := e.releasePlan.Run(ctx, &task{}); err != nil {
				return err
			}
			if err := e.lease.renew(ctx, partingLease); err != nil && sqlserver.NumberOf(err) != errorNoLease {
				return fmt.Errorf("extend the write lease a last time: %w", err)
			}
			e.Log.WarnContext(ctx, "after its next restart the group needs a manual failover, and a write lease expires "+
				"unless this agent or another cluster manager renews it", "groups", e.Config.GroupNames())
		}
		return e.memory.Forget()
	})
}
