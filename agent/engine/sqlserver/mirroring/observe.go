package mirroring

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// Observe returns the instance's state. It honors the deadline of ctx even if SQL Server hangs.
func (e *Engine) Observe(ctx context.Context) (engine.State, error) {
	starters := e.startWarnings(ctx)
	l, err := e.poll(ctx)
	switch {
	case errors.Is(err, sqlserver.ErrStopped):
		return e.stoppedState(starters), nil
	case sqlserver.Refusal(err) != "":
		return e.refusedState(ctx, sqlserver.Refusal(err), starters)
	case err != nil && sqlserver.ClassOf(err) == sqlserver.ClassUnreachable && !e.ComingUp():
		// The process is running, so it is hung or has lost the listener that clients need too.
		return engine.State{}, fmt.Errorf("observe: %w: %w", engine.ErrHung, err)
	case err != nil:
		return engine.State{}, fmt.Errorf("observe: %w", err)
	}
	m := e.memory.Read()
	e.mu.Lock()
	f := facts{joining: e.joining, held: e.held == l.run, policy: e.Config.Policy, bound: e.lossBound(m)}
	e.mu.Unlock()
	s := stateOf(l, m, f)
	e.setPositions(l, &s)
	s.ServerVersion = e.ServerVersion()
	if m.Endpoint != "" {
		e.restoreEndpointInBackground(ctx)
	}
	var v sqlserver.Verdict
	if !e.unpaired.Load() {
		v = e.checkHealth(ctx, l, s.Role)
		s.Stalled = v.Stalled
		s.ServeIn = v.ServeIn
		s.Warnings = slices.Concat(s.Warnings, v.Problems, starters, e.LoginWarnings("", s.Role == engine.RolePrimary),
			e.checkReadiness(ctx, l, s))
	}
	for _, d := range l.unit {
		s.Databases = append(s.Databases, e.describeDatabase(d, v.LagOf(d.Database)))
	}
	return s, nil
}

// lossBound returns how long a primary may commit without the mirror before it is fenced.
func (e *Engine) lossBound(m stored) time.Duration {
	if m.Lease > 0 {
		return m.Lease + fenceTime
	}
	return defaultLease + fenceTime
}

// setPositions fills in the positions of this host and the mirror. While every database is SYNCHRONIZED with
// SAFETY FULL, the mirror has every acknowledged commit. That state is more reliable than comparing LSNs, because
// the failover LSN is the start of a record and the end-of-log LSN is not.
func (e *Engine) setPositions(l snapshot, s *engine.State) {
	e.pollMu.Lock()
	defer e.pollMu.Unlock()
	s.Position.Timeline = l.timeline()
	if s.Role != engine.RolePrimary {
		e.positions.Forget()
		s.Position.Offset = l.endLSNs().Number()
		s.Replayed = s.Position
		return
	}
	s.Position.Offset = e.positions.At(l.endLSNs())
	s.Mirror.Flushed = engine.Position{Timeline: s.Position.Timeline, Offset: e.positions.Reached(l.failoverLSNs())}
	if l.all(database.isSynchronous) && l.all(database.isPrincipal) {
		s.Mirror.Flushed = s.Position
	}
}

// checkHealth returns what is known of the instance's health.
func (e *Engine) checkHealth(ctx context.Context, l snapshot, role engine.Role) sqlserver.Verdict {
	_, longest := l.timeoutRange()
	return e.Health.Note(ctx, sqlserver.HealthInput{
		Run: l.run, Primary: role == engine.RolePrimary, MirrorReady: l.all(database.isSynchronous),
		Databases: l.databaseRows(), HoldUp: longest,
	})
}

// stoppedState returns the state of a stopped instance.
func (e *Engine) stoppedState(starters []engine.Warning) engine.State {
	m := e.memory.Read()
	s := engine.State{SystemID: m.System, LossBound: e.lossBound(m),
		NeedsRelease: e.Config.Policy == sqlserver.PolicyStrict}
	s.Warnings = starters
	if m.System != "" {
		s.Data = engine.DataPresent
	}
	s.NotPromotable = "the instance is stopped: when it runs again, its databases must first be seen synchronized"
	if m.Principal {
		// If the witness's record names this host, the agent starts it regardless.
		s.NotPromotable = "the instance is stopped, and was principal: its partner may have gone on without it"
	}
	return s
}

// refusedState returns the state of a running instance that refuses the agent's login. The role comes from the
// state file and may be stale, so a mirror counts as writable.
func (e *Engine) refusedState(ctx context.Context, refusal string, starters []engine.Warning) (engine.State, error) {
	p, err := e.Process.Look(ctx)
	if err != nil {
		return engine.State{}, fmt.Errorf("observe: look for the SQL Server process: %w", err)
	}
	s := e.stoppedState(starters)
	if !p.Running {
		return s, nil
	}
	s.Running = true
	s.Run = p.Run
	s.Refused = refusal
	s.NotPromotable = refusal
	m := e.memory.Read()
	e.mu.Lock()
	joining := e.joining
	e.mu.Unlock()
	switch {
	case m.Principal && !joining:
		s.Role = engine.RolePrimary
	case m.System != "":
		s.Role = engine.RoleMirror
		s.Writable = true
	}
	s.Warnings = append(s.Warnings, sqlserver.RefusedWarning(refusal, s.Role == engine.RolePrimary))
	return s, nil
}

// facts are the inputs of stateOf other than the snapshot and the state file.
type facts struct {
	joining bool
	held    bool // HoldCommits has succeeded in this run
	policy  string
	bound   time.Duration
}

// stateOf converts a snapshot to an engine state.
func stateOf(l snapshot, m stored, f facts) engine.State {
	s := engine.State{
		Running: true, Run: l.run, Data: engine.DataPresent, SystemID: systemID(l.unit),
		LossBound: f.bound, NeedsRelease: f.policy == sqlserver.PolicyStrict,
	}
	if s.SystemID == "" {
		s.SystemID = m.System // a removed session does not change the pair's identity
	}
	if s.SystemID == "" {
		s.Data = engine.DataUnknown
	}
	s.Role, s.Step = roleOf(l, m, f.joining)
	s.NotPromotable = notPromotable(l, m, f.joining)
	s.Promotable = s.NotPromotable == ""
	connected := l.all(func(d database) bool { return d.mirrored && d.Connected() })
	if s.Role == engine.RolePrimary {
		s.Mirror.Attached = connected && l.all(database.isPrincipal)
		s.Commits = engine.CommitsAlone
		if f.held && l.all(database.isPrincipal) && l.all(database.isSynchronous) && len(l.namesWhere(hasWitness)) == 0 {
			s.Commits = engine.CommitsHeld
		}
	} else {
		s.Following = connected && !l.isSplit() && !f.joining
		s.Writable = !l.all(database.isMirror) // one that is recovering has no role yet, and may come up as principal
	}
	s.Warnings = snapshotWarnings(l, m, s.Role, f.bound)
	return s
}

// hasWitness reports whether the session uses SQL Server's own witness.
func hasWitness(d database) bool { return d.Witness != "" }

// describeDatabase describes a database in the terms of Get-CsDatabaseMirrorState.
func (e *Engine) describeDatabase(d database, lag sqlserver.Lag) engine.DatabaseState {
	if d.mirrored && !d.isInaccessible() {
		return e.Config.DatabaseState(d.MirroringRow, lag)
	}
	return engine.DatabaseState{
		Name: d.Database, Sets: e.Config.SetsOf(d.Database), Status: "DatabaseInaccessibleOrMirroringNotEnabled",
		Detail: d.DatabaseState,
	}
}
