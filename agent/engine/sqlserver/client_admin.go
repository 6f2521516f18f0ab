package sqlserver

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"time"

	mssql "github.com/microsoft/go-mssqldb"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// adminTimeout bounds an administrative statement whose caller gave no deadline. A backup can take hours.
const adminTimeout = 24 * time.Hour

// Admin runs administrative T-SQL, for as long as ctx allows, and returns the rows of all its result sets. params are
// @p1 and so on. Integers are int64, numerics and uniqueidentifiers (in upper case) are strings, and binary values are
// []byte. No error holds the statement's secrets. A running agent never calls it.
func (c *Client) Admin(ctx context.Context, s tsql.Statement, params ...any) (tsql.Rows, error) {
	var all tsql.Rows
	err := c.sendRequest(ctx, c.admin, adminTimeout,
		request{Statement: s, params: params, read: func(rows *sql.Rows) error {
			columns, values, err := scanRow(rows)
			row := make(map[string]any, len(values))
			for n, value := range values {
				row[columns[n].Name()] = value
			}
			all = append(all, row)
			return err
		}})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// scanRow reads the current row, whatever its columns are. The row can be scanned again afterwards.
func scanRow(rows *sql.Rows) ([]*sql.ColumnType, []any, error) {
	columns, err := rows.ColumnTypes()
	if err != nil {
		return nil, nil, err
	}
	values := make([]any, len(columns))
	targets := make([]any, len(columns))
	for n := range values {
		targets[n] = &values[n]
	}
	if err := rows.Scan(targets...); err != nil {
		return nil, nil, err
	}
	for n, column := range columns {
		raw, ok := values[n].([]byte)
		if !ok {
			continue
		}
		switch column.DatabaseTypeName() {
		case "DECIMAL", "MONEY", "SMALLMONEY":
			values[n] = string(raw)
		case "UNIQUEIDENTIFIER":
			var id mssql.UniqueIdentifier
			if err := id.Scan(raw); err != nil {
				return nil, nil, err
			}
			values[n] = id.String()
		}
	}
	return columns, values, nil
}

// hideSecrets removes a statement's secrets from the server's messages: a syntax error quotes the text near it.
func hideSecrets(err error, secrets []string) error {
	server, ok := errors.AsType[mssql.Error](err)
	if _, atLogin := errors.AsType[*refusedError](err); !ok || atLogin || len(secrets) == 0 {
		return err
	}
	// A message quotes a literal's value, without the quotes and escapes that it has in the statement.
	s := tsql.Statement{Secrets: append([]string(nil), secrets...)}
	for _, secret := range secrets {
		if value, quoted := strings.CutPrefix(strings.TrimPrefix(secret, "N"), "'"); quoted {
			s.Secrets = append(s.Secrets, strings.ReplaceAll(strings.TrimSuffix(value, "'"), "''", "'"))
		}
	}
	hide := func(e mssql.Error) mssql.Error {
		s.Text = e.Message
		e.Message = s.String()
		e.All = nil
		return e
	}
	hidden := hide(server)
	for _, one := range server.All {
		hidden.All = append(hidden.All, hide(one))
	}
	return hidden
}
