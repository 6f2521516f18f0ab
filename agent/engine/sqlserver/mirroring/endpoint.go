package mirroring

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// SQL Server forces service only on a mirror that is disconnected, and documents that SET PARTNER needs a started
// endpoint. A host that vanished looks connected until PARTNER TIMEOUT. So the engine stops its endpoint to end the
// connection, and starts it again before it forces service.
//
// A stopped endpoint stays stopped over restarts. The engine therefore notes it on disk first, and any call that finds
// the note starts the endpoint: the same call on every way out, or else the next poll, of this agent or a later one.

// endpointTimeout bounds one ALTER ENDPOINT.
const endpointTimeout = 5 * time.Second

// disconnectPartner ends the partner's connection, and returns with the endpoint started.
func (e *Engine) disconnectPartner(ctx context.Context) error {
	e.endpoint.Lock()
	defer e.endpoint.Unlock()
	endpoint, ok, err := e.Client.Endpoint(ctx)
	if err != nil {
		return err
	}
	if !ok {
		return errors.New("the instance has no mirroring endpoint, and yet a session is connected")
	}
	if err := e.memory.Change(func(m *stored) { m.Endpoint = endpoint.Name }); err != nil {
		return err
	}
	// Neither statement is canceled: an abandoned STOPPED could take effect after the STARTED.
	always := context.WithoutCancel(ctx)
	if err = e.Client.ExecWithTimeout(always, sqlserver.EndpointStop(endpoint.Name), endpointTimeout); err != nil {
		err = fmt.Errorf("stop the mirroring endpoint: %w", err)
	} else {
		e.Log.WarnContext(ctx, "mirroring endpoint stopped to disconnect the partner", "endpoint", endpoint.Name)
		err = e.awaitDisconnected(ctx)
	}
	return errors.Join(err, e.restoreEndpointLocked(always))
}

func (e *Engine) awaitDisconnected(ctx context.Context) error {
	l, done, err := sqlserver.Until(ctx, e.poll, linkTimeout, func(l snapshot) bool {
		return len(l.namesWhere(isConnectedMirror)) == 0
	})
	if err == nil && !done {
		err = fmt.Errorf("the mirroring endpoint was stopped, and %s stay connected",
			joinNames(l.namesWhere(isConnectedMirror)))
	}
	return err
}

// startEndpoint starts the endpoint even if an operator has stopped it: service cannot be forced otherwise.
func (e *Engine) startEndpoint(ctx context.Context) error {
	endpoint, ok, err := e.Client.Endpoint(ctx)
	if err != nil {
		return err
	}
	if ok && endpoint.State != sqlserver.EndpointStarted {
		e.memory.Set(func(m *stored) { m.Endpoint = endpoint.Name })
	}
	return e.restoreEndpoint(ctx)
}

// restoreEndpoint starts the endpoint if this engine, or an earlier agent's, has left it stopped.
func (e *Engine) restoreEndpoint(ctx context.Context) error {
	e.endpoint.Lock()
	defer e.endpoint.Unlock()
	return e.restoreEndpointLocked(ctx)
}

func (e *Engine) restoreEndpointLocked(ctx context.Context) error {
	name := e.memory.Read().Endpoint
	if name == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, endpointTimeout)
	defer cancel()
	started := e.Client.Exec(ctx, sqlserver.EndpointStart(name))
	endpoint, ok, err := e.Client.Endpoint(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("start the mirroring endpoint again: %w", errors.Join(started, err))
	case ok && endpoint.Name == name && endpoint.State != sqlserver.EndpointStarted:
		return errors.Join(fmt.Errorf("the mirroring endpoint %s is still %s", name, endpoint.State), started)
	}
	// It is started, or an administrator has replaced it. Waiting for the disk would give the partner time to reconnect.
	e.memory.Set(func(m *stored) { m.Endpoint = "" })
	e.memory.SaveBeside(e.Instance, "the next agent starts the mirroring endpoint once more")
	e.Log.InfoContext(ctx, "mirroring endpoint started again", "endpoint", name)
	return nil
}

// restoreEndpointInBackground is restoreEndpoint for a poll. It leaves the endpoint to a call that is working on it.
func (e *Engine) restoreEndpointInBackground(ctx context.Context) {
	e.Spawn(func() {
		if !e.endpoint.TryLock() {
			return
		}
		defer e.endpoint.Unlock()
		if err := e.restoreEndpointLocked(context.WithoutCancel(ctx)); err != nil {
			// The next poll retries, and the readiness checks report the stopped endpoint.
			e.Log.DebugContext(ctx, "restoring the mirroring endpoint failed", "error", err)
		}
	})
}
