package conformance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// The logins that stand for the agent's. Mirroring needs sysadmin, so its checks use the one that the user gave.
const (
	rescueLogin = prefix + "rescue"
	groupsLogin = prefix + "groups"
)

// createLogin gives a login, on every instance, the rights that setup and create-login.sql grant for a mode. It returns
// the step, and a function that makes a configuration use the login.
func (r *run) createLogin(login string, mode sqlserver.Mode) (step, func(*sqlserver.Config)) {
	passwordFile := filepath.Join(r.dir, login)
	create := func(ctx context.Context) error {
		password := newPassword()
		r.recorder.Secret(password)
		if err := os.WriteFile(passwordFile, []byte(password), 0o600); err != nil {
			return err
		}
		var steps []step
		for _, s := range r.servers {
			// An earlier check may have created it.
			steps = append(steps, r.await("drop "+login, s.admin(tsql.DropLogin(login))),
				s.admin(tsql.CreateLogin(login, password, recipe.SID(login))), s.admin(recipe.Grants(mode, login, nil)...))
		}
		for _, database := range r.databases {
			steps = append(steps, r.a.admin(tsql.CreateProbe(database, login)...))
		}
		return r.do(ctx, steps...)
	}
	return create, func(c *sqlserver.Config) {
		c.User = login
		c.PasswordFile = passwordFile
		c.PasswordEnv = ""
	}
}

// withClient returns a step that has a client of its own for s. login adjusts the configuration, if not nil.
func (r *run) withClient(
	s *server, login func(*sqlserver.Config), use func(context.Context, *sqlserver.Client) error,
) step {
	return func(ctx context.Context) error {
		config := r.adminConfig(s.Address)
		if login != nil {
			login(&config)
		}
		client := sqlserver.NewClient(config, s.Address)
		if err := errors.Join(use(ctx, client), client.Close()); err != nil {
			return fmt.Errorf("on %s: %w", s.name, err)
		}
		return nil
	}
}

// requireRow turns a query's result into an error unless a row matches.
func requireRow[T any](what string, rows []T, err error, matches func(T) bool) error {
	if err == nil && !slices.ContainsFunc(rows, matches) {
		return fmt.Errorf("expected %s, got %+v", what, rows)
	}
	return err
}

// readCommonViews runs the queries of all modes on a primary, and checks the values that the engines use.
func (r *run) readCommonViews(ctx context.Context, c *sqlserver.Client) error {
	database := r.databases[0]
	server, err := c.Server(ctx)
	problems := []error{requireRow("the server's name", []sqlserver.Server{server}, err,
		func(s sqlserver.Server) bool { return s.Name == r.a.name })}

	started, err := c.Started(ctx)
	problems = append(problems, requireRow("a start time", []string{started}, err,
		func(s string) bool { return s > "2000" }))

	databases, err := c.Databases(ctx)
	problems = append(problems, requireRow("an online, fully durable database in full recovery", databases, err,
		func(d sqlserver.DatabaseRow) bool {
			return d.Name == database && d.State == sqlserver.DatabaseOnline && d.RecoveryModel == "FULL" &&
				d.DelayedDurability == sqlserver.DurabilityDisabled
		}))

	endpoint, _, err := c.Endpoint(ctx)
	problems = append(problems, requireRow("a started endpoint", []sqlserver.EndpointRow{endpoint}, err,
		func(e sqlserver.EndpointRow) bool { return e.State == sqlserver.EndpointStarted }))

	logs, err := c.LogsUsed(ctx)
	problems = append(problems, requireRow("the log usage of "+database, logs, err,
		func(row sqlserver.CounterRow) bool { return row.Database == database }))

	elapsed := startStopwatch()
	components, err := c.Diagnostics(ctx)
	r.addFinding("sp_server_diagnostics takes %v", elapsed())
	for _, name := range []string{"system", "resource", "query_processing"} {
		problems = append(problems, requireRow("the state of component "+name, components, err,
			func(row sqlserver.DiagnosticRow) bool {
				return row.Component == name && slices.Contains([]string{"clean", "warning", "error"}, row.State)
			}))
	}
	return errors.Join(append(problems, c.Probe(ctx, database))...)
}

// readMirroringViews checks the columns and counters of a synchronized session.
func (r *run) readMirroringViews(ctx context.Context, c *sqlserver.Client) error {
	database := r.databases[0]
	sessions, err := c.Mirroring(ctx)
	problems := []error{requireRow("a complete session of "+database, sessions, err, func(s sqlserver.MirroringRow) bool {
		return s.Database == database && s.GUID != "" && s.Safety == sqlserver.SafetyIsFull && s.Partner != "" &&
			s.Witness == "" && s.Timeout.Seconds() == partnerTimeoutSeconds && s.EndOfLog != sqlserver.LSN{}
	})}
	counters, err := c.Counters(ctx)
	for _, name := range []string{"Log Send Queue KB", "Redo Queue KB", "Log Bytes Sent/sec", "Redo Bytes/sec"} {
		problems = append(problems, requireRow("the counter "+name, counters, err,
			func(row sqlserver.CounterRow) bool { return row.Database == database && row.Counter == name }))
	}
	return errors.Join(problems...)
}

// readGroupViews checks the columns of a synchronized group.
func (r *run) readGroupViews(ctx context.Context, c *sqlserver.Client) error {
	name := r.groups[0]
	group, _, err := c.Group(ctx, name)
	problems := []error{requireRow("an EXTERNAL group", []sqlserver.GroupRow{group}, err, func(g sqlserver.GroupRow) bool {
		return g.ID != "" && g.Sequence > 0 && g.ClusterType == sqlserver.ClusterExternal && g.DatabaseFailover
	})}
	replicas, err := c.Replicas(ctx, name)
	problems = append(problems, requireRow("the local replica", replicas, err, func(row sqlserver.ReplicaRow) bool {
		return row.Local && row.ID == group.ReplicaID && row.Mode == sqlserver.ModeSynchronous
	}))
	databases, err := c.GroupDatabases(ctx, name)
	problems = append(problems, requireRow("the local database", databases, err, func(d sqlserver.GroupDatabaseRow) bool {
		// A primary has no last_hardened_lsn of its own.
		position := d.Hardened
		if d.Primary {
			position = d.Committed
		}
		return d.Local && d.Database == r.databases[0] && d.GroupID != "" && position != sqlserver.LSN{}
	}))
	_, err = c.Lease(ctx, name)
	return errors.Join(append(problems, err)...)
}
