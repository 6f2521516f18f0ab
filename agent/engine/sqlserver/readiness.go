package sqlserver

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// This file has the readiness checks that the engines share. None of them changes anything.

const (
	// startCheckInterval is the time between two checks for anything else that would start the instance. They run
	// external programs.
	startCheckInterval = time.Minute
	// startRecheckInterval applies instead while there are findings, so that a fix shows soon.
	startRecheckInterval = 10 * time.Second
	// startCheckTimeout bounds one such check.
	startCheckTimeout = 10 * time.Second
)

// Readiness runs an engine's checks in the background and keeps their results. The zero value is ready to use.
type Readiness struct {
	monitor supervisor.Monitor

	mu        sync.Mutex
	searching bool
	searched  time.Time // start of the cached check; zero: none has finished
	starters  []engine.Warning
}

// Warnings is [supervisor.Monitor.Warnings] for an instance: closing the instance cancels the round.
func (r *Readiness) Warnings(
	ctx context.Context, i *Instance, subject string, round supervisor.Round,
) []engine.Warning {
	spawn := func(ctx context.Context, work func(context.Context)) bool {
		i.Spawn(func() { work(context.WithoutCancel(ctx)) })
		return true // After Close the round never runs, and its missing result counts as not ready.
	}
	return r.monitor.Warnings(ctx, subject, spawn, func(ctx context.Context) []engine.Warning {
		ctx, cancel := i.untilClosed(ctx)
		defer cancel()
		return round(ctx)
	})
}

// StartWarnings returns the latest results of [service.StartWarnings] and [service.UpdateWarnings] without waiting, and
// starts the next check if one is due. known is false until the first check has finished, and when a check hangs.
func (r *Readiness) StartWarnings(ctx context.Context, i *Instance) (list []engine.Warning, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	interval := startCheckInterval
	began := clock.Now()
	if len(r.starters) > 0 {
		interval = startRecheckInterval
	}
	if !r.searching && (r.searched.IsZero() || began.Sub(r.searched) >= interval) {
		r.searching = true
		i.Spawn(func() {
			ctx, cancel := i.untilClosed(context.WithoutCancel(ctx))
			defer cancel()
			ctx, cancelTimeout := context.WithTimeout(ctx, startCheckTimeout)
			defer cancelTimeout()
			found := append(service.StartWarnings(ctx, i.Process), service.UpdateWarnings(ctx, i.Process)...)
			r.mu.Lock()
			defer r.mu.Unlock()
			r.searching = false
			r.searched = began
			r.starters = found
		})
	}
	return slices.Clone(r.starters), began.Sub(r.searched) < startCheckInterval+2*startCheckTimeout
}

// untilClosed returns a context that also ends when the instance is closed.
func (i *Instance) untilClosed(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-i.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// RefusedWarning reports an instance that runs and rejects the agent's login; text is from [Refusal]. A switchover may
// be the way to leave such a primary.
func RefusedWarning(text string, primary bool) engine.Warning {
	return warning.LoginRefused.If(!primary).With(text, "")
}

// CheckLogin fails unless a new connection to the instance can log in and has the rights. The pooled connections prove
// neither: they outlive a changed password or an expired certificate, and the one for commands is closed when idle.
func (i *Instance) CheckLogin(ctx context.Context, needed ...Right) error {
	client := NewClient(i.Config, i.Config.ConnectAddress())
	return errors.Join(client.CheckRights(ctx, needed...), client.Close())
}

// CheckRights fails unless the client's login has the rights on the server. RightProbe is not a server's right and is
// not checked. The error carries a remedy and a statement for [supervisor.Path.Failed].
func (c *Client) CheckRights(ctx context.Context, needed ...Right) error {
	var login string
	var sysadmin sql.NullInt64
	if err := c.query(ctx, queryLogin(), func(rows *sql.Rows) error { return rows.Scan(&login, &sysadmin) }); err != nil {
		return err
	}
	if sysadmin.Int64 == 1 {
		return nil // Permissions are not checked for a member of sysadmin.
	}
	var granted []string
	err := c.query(ctx, queryPermissions(), func(rows *sql.Rows) error {
		var permission string
		err := rows.Scan(&permission)
		granted = append(granted, permission)
		return err
	})
	if err != nil {
		return err
	}
	return missingRight(login, granted, needed)
}

// missingRight returns the first needed right that a login outside sysadmin lacks.
func missingRight(login string, granted []string, needed []Right) error {
	const remedy = "run deploy/sqlserver/create-login.sql, or this statement in master"
	if slices.Contains(needed, RightMirroring) {
		return supervisor.WithCommand(fmt.Errorf("the login %s is not a member of sysadmin", login), remedy,
			tsql.AddSysadmin(login).Text)
	}
	for _, right := range needed {
		anyOf := right.permissions()
		if len(anyOf) > 0 && !slices.ContainsFunc(anyOf, func(p string) bool { return slices.Contains(granted, p) }) {
			return supervisor.WithCommand(fmt.Errorf("the login %s lacks the permission %s", login, anyOf[0]), remedy,
				tsql.GrantServer(tsql.Permission(anyOf[0]), login).Text)
		}
	}
	return nil
}

// permissions lists the server permissions each of which gives the right.
func (r Right) permissions() []string {
	switch r {
	case RightServerState:
		return []string{"VIEW SERVER STATE", "VIEW SERVER PERFORMANCE STATE"}
	case RightDefinition:
		return []string{"VIEW ANY DEFINITION"}
	case RightEndpoint:
		return []string{"ALTER ANY ENDPOINT"}
	case RightDatabase:
		return []string{"ALTER ANY DATABASE"}
	case RightGroup:
		return []string{"ALTER ANY AVAILABILITY GROUP"}
	default:
		return nil
	}
}

// CheckEndpoint fails unless the instance has a started mirroring endpoint that partners and replicas may use.
func (c *Client) CheckEndpoint(ctx context.Context) error {
	endpoint, ok, err := c.Endpoint(ctx)
	switch {
	case err != nil:
		return err
	case !ok:
		return supervisor.WithRemedy(errors.New("the instance has no mirroring endpoint"),
			"create one with CREATE ENDPOINT ... FOR DATABASE_MIRRORING")
	case endpoint.State != EndpointStarted:
		return supervisor.WithCommand(fmt.Errorf("the mirroring endpoint %s is %s", endpoint.Name, endpoint.State),
			"start the endpoint", EndpointStart(endpoint.Name).Text())
	case endpoint.Role == "WITNESS":
		return supervisor.WithCommand(fmt.Errorf("the mirroring endpoint %s has the role WITNESS", endpoint.Name),
			"let it act as a partner", tsql.SetEndpointRole(endpoint.Name, tsql.RoleAll).Text)
	}
	return nil
}

// CheckStateFile fails unless the engine's state file could be replaced. It writes a scratch file next to it.
func (i *Instance) CheckStateFile() error {
	scratch := i.Config.StateFile + ".check"
	err := SaveState(scratch, struct{}{})
	if err == nil {
		err = ForgetState(scratch)
	}
	return supervisor.WithRemedy(err, "free some space in state_dir, or correct its permissions")
}
