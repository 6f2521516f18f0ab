package mirroring

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// joinTimeout is how long a session may take to find its partner again: SQL Server tries every few seconds.
const joinTimeout = 30 * time.Second

// Follow makes every database a mirror of the peer's, and returns nil once all sessions are connected. A former
// principal is started only after the partner is verified to be principal: it accepts writes until it reaches the
// partner, and only the agent's fence keeps clients out. A suspended session is resumed only if that discards
// nothing.
func (e *Engine) Follow(ctx context.Context, peer engine.Peer, progress func(engine.Progress)) error {
	return e.AssumeRole(ctx, "follow "+peer.Host, func(ctx context.Context) error {
		if peer.Address == "" {
			return errors.New("the peer's address is not known")
		}
		e.notePeer(peer)
		if err := e.memory.Change(func(m *stored) { m.Managed = true }); err != nil {
			return err
		}
		e.setJoining(true)
		defer e.setJoining(false)
		client := sqlserver.NewClient(e.Config, peer.Address)
		err := e.follow(ctx, client, peer, progress)
		return errors.Join(err, client.Close())
	})
}

// setJoining records whether Follow is running.
func (e *Engine) setJoining(yes bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.joining = yes
	if yes {
		e.handed = ""
	}
}

func (e *Engine) follow(
	ctx context.Context, client *sqlserver.Client, peer engine.Peer, progress func(engine.Progress),
) error {
	l, err := e.poll(ctx)
	if errors.Is(err, sqlserver.ErrStopped) {
		if err := e.mayStart(ctx, client); err != nil {
			return err
		}
	}
	if err != nil {
		if l, err = sqlserver.Running(ctx, e.Instance, e.poll); err != nil {
			return err
		}
	}
	if err := e.checkSystemID(l, peer); err != nil {
		return err
	}
	if err := checkMirrored(l); err != nil {
		return err
	}
	// From here on, any remaining principal counts as not opened.
	if err := e.memory.Change(func(m *stored) { m.Opened = nil }); err != nil {
		return err
	}
	if err := e.restoreEndpoint(ctx); err != nil {
		return err
	}
	reported := ""
	report := func(l snapshot) {
		text := joinNames(l.namesWhere(func(d database) bool { return !isConnectedMirror(d) }))
		if progress != nil && text != reported {
			reported = text
			progress(engine.Progress{Step: "attach", Detail: text})
		}
	}
	for _, d := range l.unit {
		report(l)
		if err := e.joinOne(ctx, client, d.Database); err != nil {
			return err
		}
		if l, err = e.poll(ctx); err != nil {
			return err
		}
	}
	return e.confirmAllJoined(ctx)
}

// isConnectedMirror reports whether the database is a mirror that is connected to its principal.
func isConnectedMirror(d database) bool { return d.isMirror() && d.Connected() }

// mayStart refuses to start a former principal that would not find its partner.
func (e *Engine) mayStart(ctx context.Context, client *sqlserver.Client) error {
	if m := e.memory.Read(); !m.Principal && m.System != "" {
		return nil // SQL Server keeps the role of a mirror over restarts
	}
	unit, err := e.readPartner(ctx, client)
	if err != nil {
		return fmt.Errorf("this host's databases may be principal, and would serve until they reach the partner; they "+
			"are not started before it answers: %w", err)
	}
	if there := (snapshot{unit: unit}); !there.all(database.isPrincipal) {
		return fmt.Errorf("this host's databases may be principal, and the partner is not principal of %s: they are not "+
			"started", joinNames(there.namesWhere(func(d database) bool { return !d.isPrincipal() })))
	}
	return nil
}

// joinOne makes one database a mirror that receives changes.
func (e *Engine) joinOne(ctx context.Context, client *sqlserver.Client, name string) error {
	begun := clock.Now()
	for {
		l, err := e.poll(ctx)
		if err != nil {
			return err
		}
		d, ok := l.byName(name)
		switch {
		case !ok || !d.mirrored:
			return fmt.Errorf("%s is not mirrored any more", name)
		case d.isInaccessible() && !d.isRecovering() && clock.Since(begun) > joinTimeout:
			return fmt.Errorf("%s is %s: read SQL Server's error log", name, d.DatabaseState)
		case d.isInaccessible():
		case isConnectedMirror(d):
			return nil
		case d.State == sqlserver.StateSuspended:
			return e.resumeIfSafe(ctx, client, d)
		case d.isPrincipal() && (d.State == sqlserver.StateSynchronized || d.State == sqlserver.StatePendingFailover):
			if err := e.applyChange(ctx, e.Client, manualFailover(name)); err != nil {
				return fmt.Errorf("hand %s back to the partner: %w", name, err)
			}
			e.Log.InfoContext(ctx, "handed back to the partner", "database", name)
			continue
		}
		// The timeout applies only to connecting, not to catching up.
		if !d.Connected() && !d.isInaccessible() && clock.Since(begun) > joinTimeout {
			return e.connectError(ctx, d)
		}
		if err := clock.Sleep(ctx, sqlserver.PollInterval); err != nil {
			return err
		}
	}
}

// connectError explains why a session cannot reach its partner, as far as this host can tell.
func (e *Engine) connectError(ctx context.Context, d database) error {
	why := "check that the mirroring endpoints of both hosts are started and reach each other, and that each grants " +
		"CONNECT to the other instance's login: changing an endpoint's owner drops its grants, which shows only at " +
		"the next connection (GRANT CONNECT ON ENDPOINT::name TO login)"
	if endpoint, ok, err := e.Client.Endpoint(ctx); err == nil && (!ok || endpoint.State != sqlserver.EndpointStarted) {
		why = "this instance's mirroring endpoint is not started: ALTER ENDPOINT ... STATE = STARTED"
	}
	return fmt.Errorf("%s has not found its partner %s for %v (%s, %s): %s", d.Database, d.Partner, joinTimeout, d.Role,
		d.State, why)
}

// resumeIfSafe resumes the session on the new principal, unless that would discard acknowledged commits.
func (e *Engine) resumeIfSafe(ctx context.Context, client *sqlserver.Client, d database) error {
	if d.isPrincipal() {
		return fmt.Errorf("%w: %s is SUSPENDED, and principal here", sqlserver.ErrHuman, d.Database)
	}
	if why := manualResumeReason(d, e.memory.Read().Ended); why != "" {
		return fmt.Errorf("%w: %s", sqlserver.ErrHuman, why)
	}
	unit, err := e.readPartner(ctx, client)
	if err != nil {
		return fmt.Errorf("resume %s on the partner: %w", d.Database, err)
	}
	there, ok := snapshot{unit: unit}.byName(d.Database)
	switch {
	case !ok || there.GUID != d.GUID:
		return fmt.Errorf("%w: %s has no session %s on %s; nothing was changed",
			engine.ErrForeign, d.Database, d.GUID, client.Address())
	case !there.isPrincipal() || there.RoleSequence < d.RoleSequence:
		return fmt.Errorf("%s is %s with role_sequence %d on %s, and %s with %d here: resumed only when they agree",
			d.Database, there.Role, there.RoleSequence, client.Address(), d.Role, d.RoleSequence)
	}
	if err := e.applyChange(ctx, client, resumeSession(d.Database)); err != nil {
		return fmt.Errorf("resume %s on the partner: %w", d.Database, err)
	}
	e.Log.InfoContext(ctx, "resumed mirroring; no acknowledged commit was discarded", "database", d.Database)
	return e.awaitJoined(ctx, d.Database)
}

// awaitJoined waits until the resumed session also shows as connected on this host.
func (e *Engine) awaitJoined(ctx context.Context, name string) error {
	_, ok, err := sqlserver.Until(ctx, e.poll, joinTimeout, func(l snapshot) bool {
		d, found := l.byName(name)
		return found && isConnectedMirror(d)
	})
	if err == nil && !ok {
		err = fmt.Errorf("%s was resumed on the partner, and is not connected here", name)
	}
	return err
}

// confirmAllJoined verifies that one snapshot shows all databases as connected mirrors, and then clears the exit
// record.
func (e *Engine) confirmAllJoined(ctx context.Context) error {
	l, ok, err := sqlserver.Until(ctx, e.poll, pollTimeout, func(l snapshot) bool { return l.all(isConnectedMirror) })
	if err != nil {
		return err
	}
	if !ok {
		return fmt.Errorf("connected and lost again: %s", joinNames(l.namesWhere(func(d database) bool {
			return !isConnectedMirror(d)
		})))
	}
	return e.memory.Change(func(m *stored) { m.Ended = nil })
}
