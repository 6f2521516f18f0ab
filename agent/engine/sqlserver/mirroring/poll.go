package mirroring

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// pollTimeout bounds one poll of an instance. Only local polls follow the profile, so that a lost partner delays no
// operation.
const pollTimeout = 2 * time.Second

// poll reads the local instance and updates the stored state.
func (e *Engine) poll(ctx context.Context) (snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, pollTimeout))
	defer cancel()
	began := clock.Now()
	p, err := e.Process.Look(ctx)
	if err != nil {
		return snapshot{}, fmt.Errorf("look for the SQL Server process: %w", err)
	}
	if m := e.memory.Read(); len(m.Opened) > 0 && (!p.Running || p.Run != m.Run) {
		e.recordExit(m.Run) // the exit has not been delivered yet, or happened while no agent was running
	}
	if !p.Running {
		return snapshot{}, sqlserver.ErrStopped
	}
	started, err := e.startedAt(ctx, p.Run)
	if err != nil {
		return snapshot{}, err
	}
	rows, all, err := e.readSessions(ctx)
	if err != nil {
		return snapshot{}, err
	}
	l := snapshot{began: began, run: p.Run, started: started, unit: unitOf(e.Config, rows, all), rows: all}
	e.mu.Lock()
	before := e.last
	e.mu.Unlock()
	took := clock.Since(began) // the principal may also have run exposed during a slow poll
	l.carryOverSessions(before, e.longestLease()+fenceTime-took, e.maxProofAge-took)
	l.others = othersOf(l.unit, all)
	l.joined = e.recordSnapshot(l)
	return l, nil
}

// readSessions reads the mirroring sessions, with those of the unit's inaccessible databases, and all databases.
func (e *Engine) readSessions(ctx context.Context) ([]sqlserver.MirroringRow, []sqlserver.DatabaseRow, error) {
	members := e.memory.Read().Unit
	rows, err := e.Client.Mirroring(ctx)
	if err != nil {
		return nil, nil, err
	}
	all, err := e.Client.Databases(ctx)
	if err != nil {
		return nil, nil, err
	}
	if len(missingMembers(members, rows)) > 0 {
		// A database may have finished its recovery between the two queries, and would seem online and not mirrored.
		if rows, err = e.Client.Mirroring(ctx); err != nil {
			return nil, nil, err
		}
	}
	return withHidden(rows, all, members), all, nil
}

// startedAt returns the instance's start time, cached for each process run.
func (e *Engine) startedAt(ctx context.Context, run string) (string, error) {
	e.mu.Lock()
	known := e.begun
	e.mu.Unlock()
	if known.run == run && known.started != "" {
		return known.started, nil
	}
	started, err := e.Client.Started(ctx)
	if err != nil {
		return "", err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.begun = instanceStart{run, started}
	return started, nil
}

// recordSnapshot updates the stored state, unless a newer snapshot was already recorded. It saves in the
// background, so that a hung disk cannot block a health check. Steps that depend on the file save it first.
func (e *Engine) recordSnapshot(l snapshot) (joined map[string]time.Time) {
	e.pollMu.Lock()
	defer e.pollMu.Unlock()
	e.mu.Lock()
	newest := !l.began.Before(e.last.began)
	if newest {
		e.last = summarizePoll(l, e.last)
	}
	joined = e.last.joined
	e.mu.Unlock()
	if !newest {
		return joined
	}
	m := e.memory.Read()
	proofs := proofsAfter(l, m.Proofs)
	principal := len(l.namesWhere(database.isPrincipal)) > 0
	system := systemID(l.unit)
	if system == "" {
		system = m.System
	}
	members := membersOf(l.unit)
	if sameProofs(proofs, m.Proofs) && principal == m.Principal && system == m.System && slices.Equal(members, m.Unit) &&
		!m.Ended.forgetJoined(l) {
		return joined
	}
	e.memory.Set(func(m *stored) {
		m.Proofs = proofs
		m.Principal = principal
		m.System = system
		m.Unit = members
		m.Ended.forgetJoined(l)
	})
	e.memory.SaveBeside(e.Instance, "an agent restart would lose the latest synchronization state")
	return joined
}

// checkSystemID rejects the sessions of another pair. The system ID is derived from the session GUIDs.
func (e *Engine) checkSystemID(l snapshot, peer engine.Peer) error {
	own := systemID(l.unit)
	if own == "" {
		own = e.memory.Read().System
	}
	if own == "" || peer.SystemID == "" || own == peer.SystemID {
		return nil
	}
	return fmt.Errorf("%w: the mirroring sessions of this instance are %s, the partner's are %s; nothing was "+
		"changed. Check that both hosts name the same databases, and that each is mirrored to the other host",
		engine.ErrForeign,
		own, peer.SystemID)
}

// readPartner reads the same unit on the other host.
func (e *Engine) readPartner(ctx context.Context, client *sqlserver.Client) ([]database, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	rows, err := client.Mirroring(ctx)
	if err != nil {
		return nil, err
	}
	all, err := client.Databases(ctx)
	if err != nil {
		return nil, err
	}
	return unitOf(e.Config, rows, all), nil
}
