package availability

import (
	"context"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

const (
	// commandTimeout bounds one statement. A configuration change waits forever if no majority of replicas is
	// connected.
	commandTimeout = 20 * time.Second
	// unansweredTimeout is how long to poll for the effect of a command that failed or got no response.
	unansweredTimeout = 300 * time.Millisecond
)

// change is a statement for each of the pair's groups, and its target state.
type change struct {
	what      string
	statement func(group string) sqlserver.Statement
	reached   func(view) bool
	// underway reports that the change is in progress, which extends the wait to target.recovery. It is nil for an
	// immediate change.
	underway func(view) bool
}

// applyChange sends the statement to every group that needs it, and then waits until all have reached the target
// state.
func (e *Engine) applyChange(ctx context.Context, c change) (snapshot, error) {
	open := func(l snapshot) views { return filter(l.views, func(v view) bool { return !c.reached(v) }) }
	l, err := sqlserver.Achieve(ctx, e.Instance, e.Client, sqlserver.Change[snapshot]{
		Statements: func(l snapshot) (list []sqlserver.Statement) {
			for _, v := range open(l) {
				list = append(list, c.statement(v.name))
			}
			return list
		},
		Look: e.poll, MayPass: isTransient, Patience: commandTimeout, Unanswered: unansweredTimeout,
		Reached:  func(l snapshot) bool { return l.all(c.reached) },
		Underway: func(l snapshot) bool { return c.underway != nil && open(l).any(c.underway) },
		Shown: func(l snapshot) string {
			return open(l).firstProblem(func(v view) string {
				return fmt.Sprintf("the group %s is still %s, %s", v.name, v.Group.Role, v.Group.OperationalState)
			})
		},
	})
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("%s: %w", c.what, err)
	}
	return l, err
}

// isTransient reports whether the statement may succeed on a retry, or may already have succeeded.
func isTransient(err error) bool {
	switch sqlserver.ClassOf(err) {
	case sqlserver.ClassRetry, sqlserver.ClassWrongHost, sqlserver.ClassUnreachable, sqlserver.ClassDone:
		return true
	default:
		return false
	}
}

// retryOnce repeats an idempotent call that got no answer. A client that is seldom used may still hold a connection to
// the instance's previous run.
func retryOnce(ctx context.Context, call func() error) error {
	err := call()
	if sqlserver.ClassOf(err) == sqlserver.ClassUnreachable && ctx.Err() == nil {
		return call()
	}
	return err
}

// resetReplica takes a replica that is not primary offline, and waits until it is RESOLVING.
func resetReplica(ctx context.Context, client *sqlserver.Client, group string) error {
	if err := client.ExecWithTimeout(ctx, sqlserver.GroupOffline(group), commandTimeout); err != nil {
		return err
	}
	read := func(ctx context.Context) (sqlserver.GroupRow, error) {
		row, _, err := client.Group(ctx, group)
		return row, err
	}
	_, _, err := sqlserver.Until(ctx, read, commandTimeout, func(row sqlserver.GroupRow) bool {
		return row.Role == sqlserver.GroupRoleResolving
	})
	return err
}

// failOver makes this replica the primary of the selected groups, if SQL Server knows that it lacks nothing.
func failOver(selected views) change {
	return change{
		what: "fail over to this replica", statement: sqlserver.GroupFailover, underway: view.isPending,
		reached: func(v view) bool {
			return v.isPrimary() || !selected.any(func(s view) bool { return s.name == v.name })
		},
	}
}

// goOffline moves the primary replica to RESOLVING, in which it rejects clients.
func goOffline() change {
	return change{
		what: "take the availability group offline", statement: sqlserver.GroupOffline,
		reached: func(v view) bool { return v.known && !v.isPrimary() },
	}
}

// becomeSecondary makes a RESOLVING replica a secondary.
func becomeSecondary() change {
	return change{
		what: "make this replica a secondary", statement: sqlserver.GroupSecondary,
		reached: view.isSecondary, underway: view.isPending,
	}
}

// requireSecondaries sets how many synchronized secondaries a commit needs. The setting counts as effective only
// when SQL Server shows no pending configuration change.
func requireSecondaries(secondaries int32) change {
	return change{
		what:      fmt.Sprintf("set REQUIRED_SYNCHRONIZED_SECONDARIES_TO_COMMIT to %d", secondaries),
		statement: func(group string) sqlserver.Statement { return sqlserver.GroupRequire(group, int(secondaries)) },
		reached:   func(v view) bool { return v.isPrimary() && v.Group.Required == secondaries && v.isSettled() },
	}
}
