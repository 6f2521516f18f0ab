package availability

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// rollbackTimeout is how long a handover waits for the effect of OFFLINE.
const rollbackTimeout = 10 * time.Second

// HandOver takes the groups offline here, so that the other replica can be promoted. It starts only while commits
// wait for a synchronized secondary, which therefore has every acknowledged commit. SQL Server disconnects the
// clients and rolls back their open transactions. A retry continues an interrupted call, but can no longer prove
// that the mirror is caught up.
func (e *Engine) HandOver(ctx context.Context, peer engine.Peer) (engine.Handover, error) {
	t := &task{peer: peer}
	err := e.Perform(ctx, "hand over to "+peer.Host, func(ctx context.Context) (err error) {
		t.snapshot, err = e.poll(ctx)
		if err != nil {
			return err
		}
		if err := e.checkGroups(t.snapshot, peer); err != nil {
			return err
		}
		return e.handoverPlan.Run(ctx, t)
	})
	return engine.Handover{
		Final: engine.Position{Timeline: onlyTimeline,
			Offset: lsnVector(t.localDatabases(), committedBlock).Number()},
		MirrorHasEverything: err == nil && t.proven,
	}, err
}

func (e *Engine) newHandoverPlan() *supervisor.Plan[*task] {
	return supervisor.NewPlan(supervisor.HandOver,
		supervisor.Required("mirror", e.checkMirror, e.checkMirror),
		supervisor.Required("offline", checkRights, e.stepDown),
	)
}

func (e *Engine) checkMirror(_ context.Context, t *task) error {
	if !t.all(view.isPrimary) {
		return nil // an earlier call has begun
	}
	if why := t.firstProblem(notSynchronizedReason); why != "" {
		return fmt.Errorf("the mirror is not synchronized: %s", why)
	}
	if e.commitMode(t.snapshot) != engine.CommitsHeld {
		return errors.New("commits are not held, so the mirror may lack some")
	}
	return nil
}

func (e *Engine) stepDown(ctx context.Context, t *task) error {
	// Open transactions roll back before the role changes. After rollbackTimeout, stopping the instance is quicker.
	ctx, cancel := context.WithTimeout(ctx, rollbackTimeout)
	defer cancel()
	offline := goOffline()
	sent := false
	offline.statement = func(group string) sqlserver.Statement {
		sent = true
		return sqlserver.GroupOffline(group)
	}
	offline.underway = func(view) bool { return sent }
	after, err := e.applyChange(ctx, offline)
	if err != nil {
		return err
	}
	e.endTerm()
	unchanged := true
	for _, v := range after.views {
		unchanged = unchanged && (v.requiresMirror() || v.Group.Sequence == t.byName(v.name).Group.Sequence)
	}
	t.proven = t.all(view.isPrimary) && after.run == t.run && unchanged
	e.Log.InfoContext(ctx, "handed over: the groups are offline here", "took", clock.Since(t.began).String())
	return nil
}
