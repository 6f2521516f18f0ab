package mirroring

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

const (
	// handBackTimeout is how long a partner that is still principal may take to hand its databases back by itself.
	handBackTimeout = 2 * time.Second
	// partnerResponseTimeout bounds the first response of the partner's instance. It adds to the downtime when
	// that host is unreachable.
	partnerResponseTimeout = 500 * time.Millisecond
	// linkTimeout is how long a stopped endpoint may take to be noticed.
	linkTimeout = 5 * time.Second
)

// Promote makes every database principal here by the safest available method. An existing principal is only
// opened. A reachable partner is asked for a manual failover. Service is forced only if the partner, or its agent
// and clients, are gone, and there is evidence that this copy has every commit.
func (e *Engine) Promote(ctx context.Context, peer engine.Peer) error {
	return e.AssumeRole(ctx, "promote", func(ctx context.Context) error {
		e.notePeer(peer)
		return e.promotePlan.Run(ctx, &promotion{peer: peer})
	})
}

// promotion is the state shared by the steps of a promotion.
type promotion struct {
	peer     engine.Peer
	snapshot snapshot
	redo     time.Duration // in a check: how long the redo queue would take
}

// newPromotePlan lists the steps of a promotion. The evidence that force_service needs has no check here: every poll
// reports it, as State.Promotable.
func (e *Engine) newPromotePlan() *supervisor.Plan[*promotion] {
	return supervisor.NewPlan(supervisor.Promote,
		supervisor.Required("connect",
			func(ctx context.Context, _ *promotion) error { return e.CheckLogin(ctx, sqlserver.RightMirroring) }, e.connect),
		supervisor.Required("databases",
			func(_ context.Context, p *promotion) error { return checkMirrored(p.snapshot) }, e.awaitDatabases),
		supervisor.Required("hand_back", e.checkPartner, e.handBack),
		supervisor.Required("force_service",
			func(ctx context.Context, _ *promotion) error { return e.Client.CheckEndpoint(ctx) }, e.forceService),
		supervisor.Required("recover", e.checkRecovery, e.awaitOnline),
		supervisor.Required("state_file", func(context.Context, *promotion) error { return e.CheckStateFile() },
			e.recordOpened),
	)
}

// connect starts the instance if need be, and makes sure that its sessions are the pair's.
func (e *Engine) connect(ctx context.Context, p *promotion) (err error) {
	if err := e.memory.Save(); err != nil {
		return err
	}
	p.snapshot, err = sqlserver.Running(ctx, e.Instance, e.poll)
	if err != nil {
		return err
	}
	return e.checkSystemID(p.snapshot, p.peer)
}

// awaitDatabases waits until every database has a role: one that is recovering shows none.
func (e *Engine) awaitDatabases(ctx context.Context, p *promotion) (err error) {
	recovered := func(l snapshot) bool { return len(l.namesWhere(database.isRecovering)) == 0 }
	if !recovered(p.snapshot) {
		p.snapshot, _, err = sqlserver.Until(ctx, e.poll, e.Config.Target.Recovery, recovered)
		if err != nil {
			return err
		}
	}
	return checkMirrored(p.snapshot)
}

// handBack makes a connected partner fail its databases over. If it does not, the next step forces service.
func (e *Engine) handBack(ctx context.Context, p *promotion) error {
	return e.handBackWithin(ctx, p, partnerResponseTimeout)
}

// handBackWithin gives the partner's instance reachTimeout to answer at all.
func (e *Engine) handBackWithin(ctx context.Context, p *promotion, reachTimeout time.Duration) error {
	if len(p.snapshot.namesWhere(isConnectedMirror)) == 0 {
		return nil
	}
	begun := clock.Now()
	if err := e.requestFailover(ctx, p.snapshot, p.peer, reachTimeout); err != nil {
		e.Log.WarnContext(ctx, "manual failover on the partner failed; will disconnect it and force service if this "+
			"copy is synchronized", "partner", p.peer.Host, "error", err)
		if errors.Is(err, errNotReached) {
			return context.Cause(ctx)
		}
	}
	// The request's duration counts towards the timeout.
	left := max(handBackTimeout, reachTimeout) - clock.Since(begun)
	var err error
	p.snapshot, _, err = sqlserver.Until(ctx, e.poll, left, func(l snapshot) bool {
		return len(l.namesWhere(isConnectedMirror)) == 0
	})
	if err != nil {
		return err
	}
	return e.awaitDatabases(ctx, p)
}

// errNotReached means that the partner's instance did not respond, so waiting for its failover is pointless.
var errNotReached = errors.New("the partner's instance is unreachable")

// checkMirrored returns an error unless every database of the unit is mirrored.
func checkMirrored(l snapshot) error {
	if len(l.unit) == 0 {
		return fmt.Errorf("%w: no database of this instance is mirrored; set up mirroring first", engine.ErrNoData)
	}
	for _, d := range l.unit {
		if !d.mirrored {
			return fmt.Errorf("%s is not mirrored here: set up mirroring, or take it out of the agent's configuration; "+
				"nothing was changed", d.Database)
		}
	}
	return nil
}

// requestFailover runs a manual failover on the partner's instance for each of its principals. The partner's
// agent may be down, because its host's fence admits this agent. Nothing is lost, and the partner becomes the
// mirror.
func (e *Engine) requestFailover(
	ctx context.Context, l snapshot, peer engine.Peer, reachTimeout time.Duration,
) (err error) {
	client := sqlserver.NewClient(e.Config, peer.Address)
	defer func() { err = errors.Join(err, client.Close()) }()
	reaching, cancel := context.WithTimeout(ctx, reachTimeout)
	there, err := e.readPartner(reaching, client)
	cancel()
	if err != nil {
		return fmt.Errorf("%w: %w", errNotReached, err)
	}
	for _, d := range l.unit {
		if !isConnectedMirror(d) {
			continue
		}
		other, ok := snapshot{unit: there}.byName(d.Database)
		switch {
		case !ok || other.GUID != d.GUID:
			return fmt.Errorf("%w: %s has no session with %s on %s; nothing was changed",
				engine.ErrForeign, d.Database, d.GUID, client.Address())
		case other.isMirror():
			continue // its failover is in progress
		case other.State != sqlserver.StateSynchronized && other.State != sqlserver.StatePendingFailover:
			return fmt.Errorf("%s is %s on %s", d.Database, other.State, client.Address())
		}
		if err := e.applyChange(ctx, client, manualFailover(d.Database)); err != nil {
			return fmt.Errorf("exchange the roles of %s on %s: %w", d.Database, client.Address(), err)
		}
		e.Log.InfoContext(ctx, "failed over from the partner", "database", d.Database)
	}
	return nil
}

// checkRecovery fails if a database would not be online in time.
func (e *Engine) checkRecovery(_ context.Context, p *promotion) error {
	for _, d := range p.snapshot.unit {
		if d.isInaccessible() {
			return supervisor.WithRemedy(fmt.Errorf("%s is %s", d.Database, d.DatabaseState), "read SQL Server's error log")
		}
	}
	if p.redo > e.Config.Target.Recovery {
		return supervisor.WithRemedy(fmt.Errorf("redo would take %v, and target.recovery is %v", p.redo.Round(time.Second),
			e.Config.Target.Recovery), "check the mirror's data disk and CPU")
	}
	return nil
}

// awaitOnline waits until every database can be opened: a new principal redoes its queue first.
func (e *Engine) awaitOnline(ctx context.Context, _ *promotion) error {
	open := func(d database) bool { return d.isPrincipal() && d.DatabaseState == sqlserver.DatabaseOnline }
	suspect := func(d database) bool { return d.DatabaseState == sqlserver.DatabaseSuspect }
	l, _, err := sqlserver.Until(ctx, e.poll, e.Config.Target.Recovery, func(l snapshot) bool {
		return l.all(open) || len(l.namesWhere(suspect)) > 0
	})
	switch {
	case err != nil || l.all(open):
		return err
	case len(l.namesWhere(suspect)) > 0:
		return fmt.Errorf("recovery of %s failed (SUSPECT): read SQL Server's error log", joinNames(l.namesWhere(suspect)))
	}
	return fmt.Errorf("not online after %v: %s; read SQL Server's error log", e.Config.Target.Recovery,
		joinNames(l.namesWhere(func(d database) bool { return !open(d) })))
}

// recordOpened saves which databases are open for writes, before clients get access.
func (e *Engine) recordOpened(ctx context.Context, _ *promotion) error {
	l, err := e.poll(ctx)
	if err != nil {
		return err
	}
	if !l.all(database.isPrincipal) {
		return fmt.Errorf("the roles have changed again: %s mirror here", joinNames(l.namesWhere(database.isMirror)))
	}
	e.mu.Lock()
	e.handed = ""
	e.mu.Unlock()
	return e.memory.Change(func(m *stored) {
		m.Managed = true
		m.Run = l.run
		m.Ended = nil
		m.Opened = map[string]opening{}
		for _, d := range l.unit {
			m.Opened[d.GUID] = opening{d.Database, d.RoleSequence}
		}
	})
}
