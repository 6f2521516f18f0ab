package availability

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
)

// ErrLacks means that this replica may lack commits. It wraps [engine.ErrNoData], because retries fail until the
// other replica is back.
var ErrLacks = fmt.Errorf("SQL Server refuses to fail over without loss: %w", engine.ErrNoData)

// SQL Server's refusals of a failover that might lose commits.
const (
	errorUnsynchronized = 41142
	errorNotJoined      = 41134
)

// Promote makes this replica the primary of every group by FAILOVER, with commits held for the other replica. It never
// forces. It does not wait until the databases are ONLINE: they may not be before the required count is met or lowered,
// and it is lowered only after Promote has returned.
func (e *Engine) Promote(ctx context.Context, peer engine.Peer) error {
	return e.AssumeRole(ctx, "promote", func(ctx context.Context) error {
		e.promoted.Store(true)
		e.lease.setPairLease(peer.Lease)
		e.lease.start()
		if ctx.Err() != nil {
			e.endTerm() // a fence may have come just before the lines above
			return context.Cause(ctx)
		}
		return e.promotePlan.Run(ctx, &task{peer: peer})
	})
}

func (e *Engine) newPromotePlan() *supervisor.Plan[*task] {
	return supervisor.NewPlan(supervisor.Promote,
		supervisor.Required("groups", func(_ context.Context, t *task) error { return checkUsable(t.views) }, e.openGroups),
		supervisor.Required("majority", e.checkMajority, e.proveCurrent),
		supervisor.Required("failover", checkRights, e.takeOver),
		supervisor.Required("hold_commits", checkRights, e.holdAfterFailover),
	)
}

// openGroups starts the instance if it is stopped.
func (e *Engine) openGroups(ctx context.Context, t *task) (err error) {
	t.snapshot, err = sqlserver.Running(ctx, e.Instance, e.poll)
	if err != nil {
		return err
	}
	return e.checkGroups(t.snapshot, t.peer)
}

// checkMajority checks that this replica could prove its configuration current without the primary.
func (e *Engine) checkMajority(ctx context.Context, t *task) error {
	if !t.all(view.hasThird) {
		return nil // reported as a fault of the layout, on both hosts
	}
	there, err := e.third.checkAccess(ctx, t.views)
	if err != nil {
		return err
	}
	// A change may have reached the third replica first.
	l, _, err := sqlserver.Until(ctx, e.poll, unansweredTimeout, func(l snapshot) bool {
		return checkSequence(l.views, there) == nil
	})
	if err != nil {
		return err
	}
	return checkSequence(l.views, there)
}

// proveCurrent requires the highest sequence number among a majority of the replicas: this one and one more.
func (e *Engine) proveCurrent(ctx context.Context, t *task) error {
	if t.all(view.isPrimary) {
		return nil
	}
	there, err := e.third.rejoin(ctx, t.views)
	if err != nil {
		var partnerErr error
		there, partnerErr = e.readPartner(ctx, t.peer, t.views)
		if partnerErr != nil && t.all(e.memory.Read().ownsLastCommit) {
			return nil
		} else if partnerErr != nil {
			return fmt.Errorf("no second replica can confirm that this one is current: %w; read the partner: %s. %s",
				err, partnerErr.Error(), forceAdvice(t.views))
		}
	}
	t.snapshot, err = e.poll(ctx)
	if err != nil {
		return err
	}
	if err := checkSequence(t.views, there); err != nil {
		return fmt.Errorf("%w: %w. %s", engine.ErrNoData, err, forceAdvice(t.views))
	}
	return nil
}

// takeOver fails the groups over. Those that SQL Server is expected to refuse go first, one by one, so that a refusal
// leaves the others where they are.
func (e *Engine) takeOver(ctx context.Context, t *task) error {
	// Microsoft's agent renews before and after: with a lapsed lease SQL Server may refuse any change (19407).
	defer e.renewLease(ctx, time.Second)
	if t.all(view.isPrimary) {
		e.failoverPending.Store(false) // an earlier failover has completed late
		return nil
	}
	// Commits released in an earlier term are not released in this one. A full disk must not stop a failover: the
	// value on disk can only match this run if this replica was the sole primary in it.
	if err := e.memory.Change((*stored).endAlone); err != nil {
		e.Log.ErrorContext(ctx, "the engine's state file was not saved", "error", err)
	}
	e.third.allowReset() // it has a new primary to find
	m := e.memory.Read()
	var batches []views
	for _, v := range t.views {
		if notPromotableReason(v, m) != "" {
			batches = append(batches, views{v})
		}
	}
	for _, batch := range append(batches, t.views) {
		e.renewLease(ctx, time.Second)
		e.failoverPending.Store(true)
		l, err := e.applyChange(ctx, failOver(batch))
		refused := sqlserver.NumberOf(err) != 0 && !isTransient(err)
		e.failoverPending.Store(err != nil && (!refused || len(batch) > 1))
		if number := sqlserver.NumberOf(err); number == errorUnsynchronized || number == errorNotJoined {
			return fmt.Errorf("%w: %w. %s", ErrLacks, err, forceAdvice(l.views))
		} else if err != nil {
			return err
		}
		t.snapshot = l
	}
	e.Log.WarnContext(ctx, "failed over to this replica", "groups", e.Config.GroupNames())
	return nil
}

// holdAfterFailover sets the required count, and reads back that this replica is primary.
func (e *Engine) holdAfterFailover(ctx context.Context, t *task) error {
	// A restarted agent must not block the clients of a primary whose commits were released.
	if e.memory.Read().Alone != t.run {
		if err := e.requireMirror(ctx, t.snapshot); err != nil {
			return err
		}
	}
	l, err := e.poll(ctx)
	if err == nil && !l.all(view.isPrimary) {
		return errors.New("the replica has lost the primary role again: read SQL Server's error log, and check that no " +
			"other cluster manager controls the group")
	}
	return err
}

// forceAdvice returns instructions for a manual forced failover with data loss.
func forceAdvice(vs views) string {
	var statements []string
	for _, v := range filter(vs, func(v view) bool { return !v.isPrimary() }) {
		statements = append(statements, tsql.ForceFailover(v.name).Text)
	}
	text := "This agent never forces: bring the other replicas back. To accept the loss, run this on this host, and " +
		"the agent continues from there: " + strings.Join(statements, "; ")
	if len(vs) > 1 {
		text += `. If both hosts run, there is a way without loss: see "Split groups" in docs/reference/sql-server.md`
	}
	return text
}
