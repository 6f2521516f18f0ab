package availability

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// onlyTimeline is the timeline of all positions, because LSNs continue across failovers.
const onlyTimeline = 1

// Observe returns the instance's state. It honors the deadline of ctx even if SQL Server hangs.
func (e *Engine) Observe(ctx context.Context) (engine.State, error) {
	l, err := e.poll(ctx)
	switch {
	case errors.Is(err, sqlserver.ErrStopped):
		return e.stoppedState(), nil
	case sqlserver.Refusal(err) != "":
		return e.refusedState(l.run, sqlserver.Refusal(err)), nil
	case err != nil && sqlserver.ClassOf(err) == sqlserver.ClassUnreachable && !e.ComingUp():
		// The process is running, so it is hung or has lost the listener that clients need too.
		return engine.State{}, fmt.Errorf("observe: %w: %w", engine.ErrHung, err)
	case err != nil:
		return engine.State{}, fmt.Errorf("observe: %w", err)
	}
	m := e.memory.Read()
	s := e.stateOf(l, m)
	s.ServerVersion = e.ServerVersion()
	s.Warnings = slices.Concat(groupWarnings(l, e.Config, m), e.lease.warnings(),
		e.LoginWarnings("", l.any(view.isPrimary)))
	if why := l.firstProblem(refusesClients); why != "" {
		s.RefusesClients = true
		s.Step = "SQL Server refuses clients: " + why
	}
	if !l.any(view.exists) {
		return s, nil
	}
	if l.any(view.isPrimary) && e.lease.renewalDue() {
		e.Spawn(func() { e.renewLease(context.WithoutCancel(ctx), 0) })
	}
	e.setPositions(l, &s)
	var health sqlserver.Verdict
	if !e.unpaired.Load() {
		health = e.checkHealth(ctx, l)
		s.Stalled = health.Stalled
		s.ServeIn = health.ServeIn
		s.Warnings = append(s.Warnings, health.Problems...)
		if checkUsable(l.views) == nil {
			s.Warnings = append(s.Warnings, e.checkReadiness(ctx, l)...)
		}
	}
	for _, v := range l.views {
		s.Databases = append(s.Databases, e.describeDatabases(v, health)...)
	}
	return s, nil
}

// stoppedState returns the state of a stopped instance.
func (e *Engine) stoppedState() engine.State {
	var s engine.State
	m := e.memory.Read()
	if m.Group != "" {
		s.SystemID = systemID(m.Group)
		s.Data = engine.DataPresent
	}
	// It restarts as RESOLVING with the same data, and Promote checks the rest.
	s.Promotable = m.allSynchronized()
	if !s.Promotable {
		s.NotPromotable = "the instance is stopped"
	}
	return s
}

// refusedState returns the state of a running instance that refuses the agent's login. A replica starts as
// RESOLVING, so it counts as primary only if it was seen as primary in this run.
func (e *Engine) refusedState(run, refusal string) engine.State {
	s := e.stoppedState()
	s.Running = true
	s.Run = run
	s.Role = engine.RoleMirror
	s.Refused = refusal
	s.Promotable = false
	s.NotPromotable = refusal
	if m := e.memory.Read(); m.PrimaryRun == run || m.Alone == run {
		s.Role = engine.RolePrimary
	}
	s.Writable = s.Role == engine.RoleMirror // an operator may have failed over to it since
	if s.Role == engine.RolePrimary && e.lease.mayHaveLapsed() {
		s.RefusesClients = true
		s.Step = "SQL Server refuses clients, because the agent cannot log in to renew the write lease; fix the login, or " +
			"run witnessctl pair switchover"
	}
	s.Warnings = e.LoginWarnings(refusal, s.Role == engine.RolePrimary)
	return s
}

// stateOf converts a snapshot to an engine state.
func (e *Engine) stateOf(l snapshot, m stored) engine.State {
	s := engine.State{Running: true, Run: l.run}
	if l.id() != "" {
		s.SystemID = systemID(l.id())
		s.Data = engine.DataPresent
	}
	switch err := checkUsable(l.views); {
	case err != nil:
		s.NotPromotable = err.Error()
	case l.all(view.isPrimary):
	case len(l.missing) > 0:
		s.NotPromotable = "the instance has no availability group " + l.missing[0]
	default:
		s.NotPromotable = cmp.Or(l.firstProblem(func(v view) string { return notPromotableReason(v, m) }),
			delaysDurability(l.states))
	}
	s.Promotable = s.NotPromotable == ""
	switch known := filter(l.views, view.exists); {
	case len(known) == 0:
	case known.all(view.isPrimary):
		// With forced delayed durability the mirror does not get commits in time. As for a lost mirror, the agent then has
		// the pair disarmed, and only then lowers the required count.
		s.Role, s.Commits = engine.RolePrimary, e.commitMode(l)
		s.Mirror.Attached = known.all(view.isAttached) && delaysDurability(l.states) == ""
	case known.any(view.isPrimary) && !e.promoted.Load():
		s.Role = engine.RolePrimary // of some groups; the agent fences it if it has no lease
	default:
		// If this host was promoted, the agent promotes it again, which takes the remaining groups over.
		s.Role, s.Following, s.Writable = engine.RoleMirror, l.all(view.isReplicating), known.any(view.isPrimary)
	}
	return s
}

// commitMode returns whether a primary's commits wait for the mirror. The required count comes from the catalog,
// so manual changes count too. While it is 1, every commit needs the only other data replica, connected or not.
func (e *Engine) commitMode(l snapshot) engine.Commits {
	held := l.all(view.requiresMirror)
	switch {
	case !l.all(view.isSettled):
		return engine.CommitsUnknown
	case l.any(view.requiresMirror):
	case e.countRefused.Load() && l.all(view.isSynchronized) && e.memory.Read().Alone != l.run:
		held = true // see requireMirror
	default:
		return engine.CommitsAlone
	}
	if !held || checkUsable(l.views) != nil || e.checkHoldable(l) != nil {
		return engine.CommitsUnknown
	}
	return engine.CommitsHeld
}

// setPositions fills in the positions of this replica and the mirror. SQL Server hardens whole transaction log
// blocks, so the mirror has a commit once it has that commit's block.
func (e *Engine) setPositions(l snapshot, s *engine.State) {
	e.pollMu.Lock()
	defer e.pollMu.Unlock()
	s.Position.Timeline = onlyTimeline
	if !l.any(view.isPrimary) {
		e.positions.Forget()
		s.Position.Offset = lsnVector(l.localDatabases(), hardenedBlock).Number()
		s.Replayed = engine.Position{Timeline: onlyTimeline, Offset: lsnVector(l.localDatabases(), committedBlock).Number()}
		return
	}
	former := e.lastPosition
	e.lastPosition = e.positions.At(lsnVector(l.localDatabases(), committedBlock))
	s.Position.Offset = e.lastPosition
	s.Mirror.Flushed = engine.Position{Timeline: onlyTimeline,
		Offset: e.positions.Reached(lsnVector(l.remoteDatabases(), hardenedBlock))}
	if l.all(view.isSynchronized) && e.lastPosition == former {
		// A synchronized mirror lacks only unacknowledged commits, and there were no commits since the previous
		// poll.
		s.Mirror.Flushed = s.Position
	}
}

// committedBlock returns the block of the last commit.
func committedBlock(d database) sqlserver.LSN {
	return sqlserver.LSN{VLF: d.Committed.VLF, Block: d.Committed.Block}
}

// hardenedBlock returns the last block that is on disk. last_hardened_lsn names the first one that is not.
func hardenedBlock(d database) sqlserver.LSN {
	switch next := d.Hardened; {
	case next.Block > 0:
		return sqlserver.LSN{VLF: next.VLF, Block: next.Block - 1}
	case next.VLF > 0:
		return sqlserver.LSN{VLF: next.VLF - 1, Block: math.MaxUint32}
	default:
		return sqlserver.LSN{}
	}
}

func lsnVector(list []database, of func(database) sqlserver.LSN) sqlserver.Vector {
	v := sqlserver.Vector{}
	for _, d := range list {
		v[d.GroupID] = of(d)
	}
	return v
}

// checkHealth returns what is known of the instance's health.
func (e *Engine) checkHealth(ctx context.Context, l snapshot) sqlserver.Verdict {
	seen := sqlserver.HealthInput{
		Run: l.run, Primary: l.all(view.isPrimary), MirrorReady: l.all(view.isSynchronized), Databases: l.states,
		Lags: []sqlserver.Lag{}, HoldUp: -1, // with a required count a commit waits forever
	}
	rows := l.localDatabases()
	if seen.Primary {
		rows = l.remoteDatabases()
	}
	for _, d := range rows {
		seen.Lags = append(seen.Lags, sqlserver.GroupLag(d))
	}
	if l.any(view.isResolving) {
		seen.Databases = nil // they are expected to be closed
	}
	return e.Health.Note(ctx, seen)
}

// describeDatabases returns a group's databases for display.
func (e *Engine) describeDatabases(v view, health sqlserver.Verdict) (list []engine.DatabaseState) {
	remote := byID(v.remoteDatabases())
	for _, d := range v.localDatabases() {
		s := engine.DatabaseState{
			Name: d.Database, Sets: e.Config.SetsOf(d.Database),
			Role: sqlserver.PascalCase(v.Group.Role), Status: sqlserver.PascalCase(d.State),
		}
		// A primary's own copy always shows as synchronized, so display the mirror's state.
		if there, ok := remote[d.GroupID]; v.isPrimary() && ok {
			s.Status = sqlserver.PascalCase(there.State)
			d.Suspended = there.Suspended
			d.SuspendReason = there.SuspendReason
		} else if v.isPrimary() {
			s.Status = "Disconnected"
		}
		var reason, state string
		if d.Suspended {
			reason = strings.ToLower(d.SuspendReason)
		}
		if d.DatabaseState != sqlserver.DatabaseOnline {
			state = d.DatabaseState
		}
		s.Detail = sqlserver.JoinParts(reason, state, health.LagOf(d.Database).Detail())
		list = append(list, s)
	}
	return list
}
