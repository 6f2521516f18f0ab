//go:build linux

package sqlconn

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// QuoteSQL writes a value as a literal.
func QuoteSQL(value string) string {
	if strings.Contains(value, `\`) {
		return "E'" + strings.NewReplacer(`'`, `''`, `\`, `\\`).Replace(value) + "'"
	}
	return "'" + strings.ReplaceAll(value, "'", "''") + "'"
}

// DSN writes a connection string.
func DSN(params map[string]string) string {
	var b strings.Builder
	for _, key := range slices.Sorted(maps.Keys(params)) {
		value := strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(params[key])
		fmt.Fprintf(&b, "%s='%s' ", key, value)
	}
	return strings.TrimSpace(b.String())
}

// QuoteName quotes an identifier for SQL and pg_hba.conf.
func QuoteName(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

var (
	// ErrNotTaken means that a changed setting is not in effect.
	ErrNotTaken = errors.New("the server has not applied the setting")
	// ErrUnloadable means that the server cannot reload its configuration files.
	ErrUnloadable = errors.New("the server cannot reload its configuration")
)

// Names under which the engine's own connections show in pg_stat_activity and pg_stat_replication. None can
// be a receiver's: those begin with "witness_".
const (
	AgentName = "witness-agent"
	ProbeName = "witness-agent probe"
	CloneName = "witness-agent clone"
)

// Row is one result row in PostgreSQL's text format; nil is NULL.
type Row [][]byte

// Text returns column i, or "" for NULL.
func (v Row) Text(i int) string { return string(v[i]) }

// Bool reports whether column i is true.
func (v Row) Bool(i int) bool { return string(v[i]) == "t" }

// CloseConn closes a connection within 100 ms, even if ctx is canceled.
func CloseConn(ctx context.Context, conn *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 100*time.Millisecond)
	defer cancel()
	_ = conn.Close(ctx)
}

// Query runs one statement with text parameters.
func Query(ctx context.Context, conn *pgconn.PgConn, sql string, args ...string) ([]Row, error) {
	if conn.CustomData()[FallbackKey] != nil {
		return queryPlain(ctx, conn, sql, args)
	}
	return RowsOf(conn.ExecParams(ctx, sql, TextParameters(args), nil, nil, nil))
}

// TextParameters converts query arguments to the driver's form.
func TextParameters(args []string) [][]byte {
	params := make([][]byte, len(args))
	for i, arg := range args {
		params[i] = []byte(arg)
	}
	return params
}

// RowsOf reads all rows of a result.
func RowsOf(answer *pgconn.ResultReader) ([]Row, error) {
	result := answer.Read()
	if result.Err != nil {
		return nil, fmt.Errorf("query the server: %w", result.Err)
	}
	rows := make([]Row, len(result.Rows))
	for i, row := range result.Rows {
		rows[i] = row
	}
	return rows, nil
}

// BoundQueryFunc is a QueryFunc that is bound to a context.
type BoundQueryFunc func(sql string, args ...string) ([]Row, error)

// reloadWaitTimeout bounds a reload on a busy server.
const reloadWaitTimeout = 5 * time.Second

// ReloadAndWait reloads the server and waits until this session shows the new values.
func ReloadAndWait(ctx context.Context, ask BoundQueryFunc) error {
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, reloadWaitTimeout))
	defer cancel()
	before, err := Column(ask("select pg_conf_load_time()::text from (select pg_reload_conf() offset 0) r"))
	if err != nil {
		return fmt.Errorf("reload the configuration: %w", err)
	}
	for {
		now, err := Column(ask("select pg_conf_load_time()::text"))
		if err != nil || !slices.Equal(now, before) {
			return err
		}
		if clock.Sleep(ctx, 10*time.Millisecond) != nil {
			return fmt.Errorf("reload the configuration: the server has not done so within %v", reloadWaitTimeout)
		}
	}
}

// Column returns the first column of a query's result, and passes its error on.
func Column(rows []Row, err error) (list []string, _ error) {
	for _, row := range rows {
		list = append(list, row.Text(0))
	}
	return list, err
}

// QueryFunc runs one statement and returns its rows.
type QueryFunc func(ctx context.Context, sql string, args ...string) ([]Row, error)
