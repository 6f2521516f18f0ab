package availability

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// joinTimeout is how long a secondary may take to find its primary: SQL Server tries every few seconds.
	joinTimeout = 30 * time.Second
	// errorRoleChangeFailed is an answer to ROLE = SECONDARY that can last until OFFLINE or a restart.
	errorRoleChangeFailed = 41104
)

// Follow makes this replica a secondary of the peer, and returns nil once every database is replicating.
func (e *Engine) Follow(ctx context.Context, peer engine.Peer, progress func(engine.Progress)) error {
	return e.AssumeRole(ctx, "follow "+peer.Host, func(ctx context.Context) error {
		if peer.Address == "" {
			return errors.New("the peer's address is not known")
		}
		e.endTerm()
		e.mu.Lock()
		e.upstream = peer.Address
		e.mu.Unlock()
		e.lease.setPairLease(peer.Lease)
		l, err := sqlserver.Running(ctx, e.Instance, e.poll)
		if err != nil {
			return err
		}
		if err := e.checkGroups(l, peer); err != nil || l.all(view.isReplicating) {
			return err
		}
		there, err := e.readPrimary(ctx, peer, l)
		if err != nil {
			return err
		}
		if l.any(view.isPrimary) {
			if _, err := e.applyChange(ctx, goOffline()); err != nil {
				return err
			}
			e.Log.WarnContext(ctx, "both replicas were primary; took this one offline", "groups", e.Config.GroupNames())
		}
		if err := e.joinAsSecondary(ctx); err != nil {
			return err
		}
		return e.awaitStream(ctx, there, progress)
	})
}

// readPrimary checks that the peer is primary, because becoming a secondary earlier would only delay a later
// promotion of this replica. If the peer is running but refuses the login, readPrimary trusts the agent and
// returns nil views.
func (e *Engine) readPrimary(ctx context.Context, peer engine.Peer, l snapshot) (views, error) {
	there, err := e.readPartner(ctx, peer, l.views)
	switch {
	case sqlserver.Refusal(err) != "":
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read the partner's instance: %w", err)
	case !there.all(view.isPrimary):
		return nil, fmt.Errorf("the replica at %s is not primary yet", peer.Address)
	}
	return there, nil
}

// joinAsSecondary makes every replica a secondary. After a restart that can keep failing with 41104. Users report
// that OFFLINE or another restart helps; the restart is tried once.
func (e *Engine) joinAsSecondary(ctx context.Context) error {
	// A secondary may not find a new primary until it has been offline; Microsoft's agent does the same.
	e.resetStuck(ctx, func(v view) bool { return v.isSecondary() && !v.isConnectedSecondary() })
	_, err := e.applyChange(ctx, becomeSecondary())
	if sqlserver.NumberOf(err) == errorRoleChangeFailed {
		e.resetStuck(ctx, view.isResolving)
		_, err = e.applyChange(ctx, becomeSecondary())
	}
	if sqlserver.NumberOf(err) == errorRoleChangeFailed && !e.restarted {
		e.restarted = true
		e.Log.WarnContext(ctx, "cannot make the replica a secondary; restarting SQL Server", "error", err)
		if err = e.End(ctx); err != nil {
			return err
		}
		e.processEnded()
		if _, err = sqlserver.Running(ctx, e.Instance, e.poll); err == nil {
			_, err = e.applyChange(ctx, becomeSecondary())
		}
	}
	e.restarted = e.restarted && err != nil
	if sqlserver.NumberOf(err) == errorRoleChangeFailed {
		return fmt.Errorf("%w; OFFLINE and a restart have not helped: stop and start the mirroring endpoints of both "+
			"instances with ALTER ENDPOINT", err)
	}
	return err
}

// resetStuck takes stuck replicas offline, so that ROLE = SECONDARY starts over.
func (e *Engine) resetStuck(ctx context.Context, stuck func(view) bool) {
	l, err := e.poll(ctx)
	for _, v := range filter(l.views, stuck) {
		err = errors.Join(err, resetReplica(ctx, e.Client, v.name))
	}
	if err != nil {
		e.Log.WarnContext(ctx, "cannot take a stuck replica offline", "error", err)
	}
}

// awaitStream waits until every database is replicating, and resumes data movement where that discards nothing.
func (e *Engine) awaitStream(ctx context.Context, there views, progress func(engine.Progress)) error {
	begun := clock.Now()
	reported := ""
	resumed := map[string]bool{}
	for ; ctx.Err() == nil; _ = clock.Sleep(ctx, sqlserver.PollInterval) {
		l, err := e.poll(ctx)
		if err != nil && isTransient(err) && clock.Since(begun) < e.Config.Target.Recovery {
			continue
		} else if err != nil {
			return err
		}
		missing := missingFrom(l.localDatabases(), there.localDatabases())
		if missing == "" && l.all(view.isReplicating) {
			return nil
		}
		if err := e.resumeDatabases(ctx, l, resumed); err != nil {
			return err
		}
		if text := describeOthers(l.localDatabases(), isMovingData); progress != nil && text != reported {
			reported = text
			progress(engine.Progress{Step: "attach", Detail: text})
		}
		switch waited := clock.Since(begun); {
		case !l.all(view.isSecondary):
			return errors.New("the replica has lost the secondary role again: read SQL Server's error log")
		case waited > joinTimeout && !l.all(view.isConnectedSecondary):
			return fmt.Errorf("the primary was not found for %v: check that the endpoints of both instances are started, "+
				"reach each other, and grant CONNECT to the other's login", joinTimeout)
		case waited > joinTimeout && missing != "":
			return fmt.Errorf("%s has not joined on this replica: set SEEDING_MODE = AUTOMATIC, or restore it here WITH "+
				"NORECOVERY and run ALTER DATABASE %s SET HADR AVAILABILITY GROUP", missing, tsql.Name(missing))
		case waited > e.Config.Target.Recovery:
			return fmt.Errorf("data movement has not started: %s; read SQL Server's error log",
				describeOthers(l.localDatabases(), isMovingData))
		}
	}
	return context.Cause(ctx)
}

// resumeDatabases resumes, once each, the databases that SQL Server suspended after a transient error.
func (e *Engine) resumeDatabases(ctx context.Context, l snapshot, resumed map[string]bool) error {
	m := e.memory.Read()
	for _, d := range l.localDatabases() {
		if !d.Suspended || resumed[d.GroupID] {
			continue
		}
		if reason := m.pinnedBy(d); reason != "" {
			w := suspendedWarning(d, reason)
			return fmt.Errorf("%w: %s; %s: %s", sqlserver.ErrHuman, w.Text, w.Remedy, w.Command)
		}
		err := e.Client.ExecWithTimeout(ctx, sqlserver.HadrResume(d.Database), commandTimeout)
		if err != nil && !isTransient(err) {
			return fmt.Errorf("resume %s: %w", d.Database, err)
		}
		e.Log.InfoContext(ctx, "resumed", "database", d.Database, "was", d.SuspendReason)
		resumed[d.GroupID] = true
	}
	return nil
}
