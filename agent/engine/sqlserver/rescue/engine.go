package rescue

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/warning"
)

// Engine watches one instance.
type Engine struct {
	cfg    sqlserver.Config
	log    *slog.Logger
	client *sqlserver.Client
	health *sqlserver.Health
	exits  chan engine.Exit // never delivers, because the agent does not own the process
	settle time.Duration    // settleTimeout, except in tests

	mu        sync.Mutex // Observe, Care and LetGo
	tracker   *tracker
	saved     string // what the state file holds
	wait      string // why due steps are waiting
	positions sqlserver.PositionHistory
	last      engine.State // from the last poll that could log in
}

var (
	_ engine.Engine    = (*Engine)(nil)
	_ engine.Caretaker = (*Engine)(nil)
)

// errWatched rejects role changes, which SQL Server controls in this mode.
var errWatched = errors.New("this instance is only watched (engine sqlserver-rescue): SQL Server and its own " +
	"witness control failover; use sqlserver-mirroring to let witnessd control it")

// New creates an engine without connecting.
func New(cfg sqlserver.Config, log *slog.Logger) (*Engine, error) {
	if err := cfg.Validate(sqlserver.ModeRescue); err != nil {
		return nil, err
	}
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	client := sqlserver.NewClient(cfg, cfg.ConnectAddress())
	e := &Engine{
		cfg: cfg, log: log, client: client, health: sqlserver.NewHealth(cfg, client),
		exits: make(chan engine.Exit), tracker: newTracker(cfg.Rescue), settle: settleTimeout,
	}
	return e, e.loadState()
}

// Kind names the engine.
func (e *Engine) Kind() string { return "sqlserver-rescue" }

// Address returns the address at which clients reach the instance.
func (e *Engine) Address() string { return e.cfg.Address() }

// Exits never delivers, because the agent does not supervise the process.
func (e *Engine) Exits() <-chan engine.Exit { return e.exits }

// Observe returns the instance's state.
func (e *Engine) Observe(ctx context.Context) (engine.State, error) {
	rows, err := e.client.Mirroring(ctx)
	var started string
	var all []sqlserver.DatabaseRow
	if err == nil {
		started, err = e.client.Started(ctx)
	}
	if err == nil {
		all, err = e.client.Databases(ctx)
	}
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return engine.State{Watched: true}, nil
	case sqlserver.Refusal(err) != "":
		return e.refusedState(sqlserver.Refusal(err)), nil
	case err != nil:
		return engine.State{}, fmt.Errorf("observe: %w", err)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	unit := e.cfg.Unit(rows)
	hidden := e.hiddenLocked(unit, all)
	seen := seenOf(slices.Concat(unit, hidden), all, started)
	verdict := e.health.Note(ctx, seen)
	state := stateOf(unit, hidden)
	state.Run = started
	state.Stalled = verdict.Stalled
	state.ServeIn = verdict.ServeIn
	e.setPositionsLocked(&state, unit)
	for _, r := range unit {
		state.Databases = append(state.Databases, e.cfg.DatabaseState(r, verdict.LagOf(r.Database)))
	}
	for _, r := range hidden {
		state.Databases = append(state.Databases, engine.DatabaseState{
			Name: r.Database, Sets: e.cfg.SetsOf(r.Database), Status: "DatabaseInaccessibleOrMirroringNotEnabled",
			Detail: r.DatabaseState,
		})
	}
	state.Warnings = append(e.warningsLocked(unit), verdict.Problems...)
	if seen.Primary {
		if slices.ContainsFunc(seen.Databases, delaysDurability) {
			state.Commits = engine.CommitsAlone
		}
		state.Warnings = append(state.Warnings, sqlserver.DurabilityWarnings(seen.Databases)...)
	}
	e.last = engine.State{Run: state.Run, Role: state.Role, Data: state.Data, SystemID: state.SystemID}
	return state, nil
}

func delaysDurability(d sqlserver.DatabaseRow) bool {
	return d.DelayedDurability == sqlserver.DurabilityForced
}

// refusedState returns the last known state of a running instance that rejects the agent's login.
func (e *Engine) refusedState(refusal string) engine.State {
	e.mu.Lock()
	defer e.mu.Unlock()
	state := e.last
	state.Running = true
	state.Watched = true
	state.Refused = refusal
	state.NotPromotable = refusal
	state.Warnings = []engine.Warning{sqlserver.RefusedWarning(refusal, state.Role == engine.RolePrimary)}
	return state
}

// hiddenLocked returns the remembered sessions whose databases cannot be opened: sys.database_mirroring shows NULL
// for them, although they are still mirrored.
func (e *Engine) hiddenLocked(unit []sqlserver.MirroringRow, all []sqlserver.DatabaseRow) []sqlserver.MirroringRow {
	var hidden []sqlserver.MirroringRow
	for _, d := range all {
		if d.State == sqlserver.DatabaseOnline || d.State == sqlserver.DatabaseRestoring ||
			slices.ContainsFunc(unit, func(r sqlserver.MirroringRow) bool { return r.Database == d.Name }) {
			continue
		}
		// A recreated session replaces older ones of the same database.
		newest := ""
		for guid, s := range e.tracker.sessions {
			if s.Database == d.Name && (newest == "" || s.seen.After(e.tracker.sessions[newest].seen)) {
				newest = guid
			}
		}
		if newest != "" {
			hidden = append(hidden, sqlserver.MirroringRow{Database: d.Name, DatabaseState: d.State, GUID: newest})
		}
	}
	return e.cfg.Unit(hidden)
}

// seenOf converts a poll to the input of Health.
func seenOf(unit []sqlserver.MirroringRow, all []sqlserver.DatabaseRow, run string) sqlserver.HealthInput {
	seen := sqlserver.HealthInput{Run: run, Primary: len(unit) > 0, MirrorReady: len(unit) > 0}
	for _, r := range unit {
		seen.Primary = seen.Primary && r.Role == sqlserver.RolePrincipal
		seen.MirrorReady = seen.MirrorReady && r.State == sqlserver.StateSynchronized
		seen.HoldUp = max(seen.HoldUp, r.Timeout)
		if i := slices.IndexFunc(all, func(d sqlserver.DatabaseRow) bool { return d.Name == r.Database }); i >= 0 {
			seen.Databases = append(seen.Databases, all[i])
		}
	}
	return seen
}

// stateOf returns the state of a running instance. Hidden sessions count only for its identity.
func stateOf(unit, hidden []sqlserver.MirroringRow) engine.State {
	state := engine.State{
		Running: true, Watched: true, Data: engine.DataPresent, SystemID: sqlserver.MirroringID(slices.Concat(unit, hidden)),
	}
	state.NotPromotable = "SQL Server's own witness decides"
	if len(unit) == 0 {
		state.Data = engine.DataUnknown
		return state
	}
	connected := !slices.ContainsFunc(unit, func(r sqlserver.MirroringRow) bool { return !r.Connected() })
	principals := 0
	held := true
	for _, r := range unit {
		if r.Role == sqlserver.RolePrincipal {
			principals++
			held = held && r.State == sqlserver.StateSynchronized && r.Safety == sqlserver.SafetyIsFull
		}
	}
	if principals == 0 {
		state.Role = engine.RoleMirror
		state.Following = connected
		return state
	}
	state.Role = engine.RolePrimary
	state.Commits = engine.CommitsAlone
	if held {
		state.Commits = engine.CommitsHeld
	}
	state.Mirror.Attached = connected && principals == len(unit)
	return state
}

// setPositionsLocked fills in the positions of this host and the mirror.
func (e *Engine) setPositionsLocked(state *engine.State, unit []sqlserver.MirroringRow) {
	ends := sqlserver.Vector{}
	both := sqlserver.Vector{}
	var timeline uint64
	for _, r := range unit {
		ends[r.Database] = r.EndOfLog
		both[r.Database] = r.FailoverLSN
		timeline += uint64(r.RoleSequence)
	}
	if len(unit) == 0 {
		return
	}
	state.Position = engine.Position{Timeline: timeline, Offset: e.positions.At(ends)}
	if state.Role == engine.RolePrimary {
		state.Mirror.Flushed = engine.Position{Timeline: timeline, Offset: e.positions.Reached(both)}
	}
}

// warningsLocked returns the warnings about the witnesses.
func (e *Engine) warningsLocked(unit []sqlserver.MirroringRow) []engine.Warning {
	var list []engine.Warning
	warn := func(kind *warning.Kind, text, remedy string) {
		list = append(list, kind.With(text, remedy))
	}
	principals := 0
	by := map[WitnessKind][]string{}
	for _, r := range unit {
		if r.Role == sqlserver.RolePrincipal {
			principals++
		}
		if s := e.tracker.sessions[r.GUID]; s != nil {
			by[s.Stand] = append(by[s.Stand], r.Database)
		}
	}
	if principals > 0 && principals < len(unit) {
		warn(warning.DatabasesSplit,
			fmt.Sprintf("split: %d of %d databases are principal here, the others at the partner", principals, len(unit)),
			"move them to one host with ALTER DATABASE ... SET PARTNER FAILOVER")
	}
	if names := strings.Join(by[WitnessRemoved], ", "); names != "" {
		warn(warning.RescueWitnessRemoved,
			names+": no witness, because it was gone; there is no automatic failover until one is back",
			"bring SQL Server's witness back, or name a spare in rescue.spares")
	}
	if names := strings.Join(by[WitnessSpare], ", "); names != "" {
		warn(warning.RescueSpareWitness, names+": the spare witness",
			"bring the preferred witness back; the agent then restores it")
	}
	if names := strings.Join(by[WitnessManual], ", "); names != "" {
		warn(warning.RescueWitnessUnmanaged,
			names+": a witness, or none, that was set by hand; it is left alone",
			"set the witness that rescue.witness names, or change that key")
	}
	if e.wait != "" {
		warn(warning.RescueWaiting, "rescue waits: "+e.wait,
			"get every database SYNCHRONIZED with SAFETY FULL")
	}
	return list
}

// Follow always fails, because SQL Server controls the roles.
func (e *Engine) Follow(context.Context, engine.Peer, func(engine.Progress)) error { return errWatched }

// Promote always fails, because SQL Server controls the roles.
func (e *Engine) Promote(context.Context, engine.Peer) error { return errWatched }

// HoldCommits always fails, because SQL Server controls failover.
func (e *Engine) HoldCommits(context.Context, engine.Peer) error { return errWatched }

// ReleaseCommits does nothing: nothing was held.
func (e *Engine) ReleaseCommits(context.Context) error { return nil }

// HandOver always fails, because SQL Server controls the roles.
func (e *Engine) HandOver(context.Context, engine.Peer) (engine.Handover, error) {
	return engine.Handover{}, errWatched
}

// Stop does nothing, because SQL Server's own witness controls write access.
func (e *Engine) Stop(context.Context) error { return nil }

// Fence does nothing, because the agent grants no write access in this mode.
func (e *Engine) Fence(context.Context) error { return nil }

// LetGo deletes the engine's state and leaves the witnesses unchanged.
func (e *Engine) LetGo(context.Context) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.tracker = newTracker(e.cfg.Rescue)
	e.saved = ""
	return sqlserver.ForgetState(e.cfg.StateFile)
}

// Close closes the connections.
func (e *Engine) Close() error {
	e.health.Close()
	return e.client.Close()
}
