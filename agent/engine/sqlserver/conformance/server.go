package conformance

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// server is a scratch instance during a run.
type server struct {
	Server
	properties
	config       sqlserver.Config // of the sysadmin
	endpointName string
	held         inventory // for the instructions after a failed cleanup

	mu      sync.Mutex // guards the rest, which background goroutines use too
	stopped bool       // this run killed the instance and has not seen it start
	starts  int
	pool    *sqlserver.Client
}

// properties are what an instance reports about itself.
type properties struct {
	name, banner, version, edition string
	engineEdition                  int
	hadr, windowsLoginsOnly        bool
	dataPath, logPath              string
}

func (p properties) major() int { return tsql.Major(p.version) }

func (s *server) readProperties(ctx context.Context) error {
	row, err := s.queryRow(ctx, tsql.ServerProperties())
	if err != nil {
		return err
	}
	banner, _, _ := strings.Cut(asText(row["version"]), "\n")
	s.properties = properties{
		name: asText(row["server_name"]), banner: strings.TrimSpace(banner), version: asText(row["product_version"]),
		edition: asText(row["edition"]), engineEdition: asInt(row["engine_edition"]),
		hadr: asInt(row["is_hadr_enabled"]) == 1, windowsLoginsOnly: asInt(row["is_integrated_security_only"]) == 1,
		dataPath: asText(row["data_path"]), logPath: asText(row["log_path"]),
	}
	return nil
}

// client returns the sysadmin's client.
func (s *server) client() *sqlserver.Client {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pool == nil {
		s.pool = sqlserver.NewClient(s.config, s.Address)
	}
	return s.pool
}

// closeClient discards the pooled connections. After a restart each of them would fail one statement.
func (s *server) closeClient() error {
	s.mu.Lock()
	pool := s.pool
	s.pool = nil
	s.mu.Unlock()
	if pool == nil {
		return nil
	}
	return pool.Close()
}

// endpointURL returns the endpoint as T-SQL names it.
func (s *server) endpointURL() string { return "TCP://" + s.Endpoint }

// admin returns a step that runs administrative statements.
func (s *server) admin(statements ...tsql.Statement) step {
	return func(ctx context.Context) error {
		for _, statement := range statements {
			if _, err := s.client().Admin(ctx, statement); err != nil {
				return fmt.Errorf("on %s: %w", s.name, err)
			}
		}
		return nil
	}
}

// exec returns a step that runs statements of the agent.
func (s *server) exec(statements ...sqlserver.Statement) step {
	return func(ctx context.Context) error {
		for _, statement := range statements {
			if err := s.client().Exec(ctx, statement); err != nil {
				return fmt.Errorf("on %s: %w", s.name, err)
			}
		}
		return nil
	}
}

// queryRow runs a query that returns one row.
func (s *server) queryRow(ctx context.Context, query tsql.Statement) (map[string]any, error) {
	rows, err := s.client().Admin(ctx, query)
	if err != nil {
		return nil, err
	}
	if len(rows) != 1 {
		return nil, fmt.Errorf("%s returned %d rows on %s, expected one", query, len(rows), s.Address)
	}
	return rows[0], nil
}

// queryColumn runs a query and returns one of its columns as text.
func (s *server) queryColumn(ctx context.Context, query tsql.Statement, name string) ([]string, error) {
	rows, err := s.client().Admin(ctx, query)
	values := make([]string, len(rows))
	for i, row := range rows {
		values[i] = asText(row[name])
	}
	return values, err
}

// stopEndpoint closes the instance's connections to the others, which notice at once.
func (s *server) stopEndpoint(ctx context.Context) error {
	return s.exec(sqlserver.EndpointStop(s.endpointName))(ctx)
}

func (s *server) startEndpoint(ctx context.Context) error {
	return s.exec(sqlserver.EndpointStart(s.endpointName))(ctx)
}

func asText(value any) string {
	if value == nil {
		return ""
	}
	return strings.TrimSpace(fmt.Sprint(value))
}

// asInt returns 0 for NULL and for anything else that is not an integer.
func asInt(value any) int {
	n, _ := strconv.Atoi(asText(value))
	return n
}

// describeOutcome describes SQL Server's answer to a statement that it may refuse. It returns err if there was no
// answer.
func describeOutcome(err error) (string, error) {
	switch n := sqlserver.NumberOf(err); {
	case err == nil:
		return "accepted", nil
	case n != 0:
		return fmt.Sprintf("error %d", n), nil
	}
	return "", err
}

// describeFailure describes why a write was not acknowledged.
func describeFailure(err error) string {
	switch n := sqlserver.NumberOf(err); {
	case n != 0:
		return fmt.Sprintf("error %d", n)
	case errors.Is(err, context.DeadlineExceeded):
		return "no answer"
	}
	return "a closed connection"
}
