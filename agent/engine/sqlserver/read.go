package sqlserver

import (
	"context"
	"database/sql"
	"strings"
	"time"

	mssql "github.com/microsoft/go-mssqldb"
)

// tick is the assumed unit of write_lease_remaining_ticks. Microsoft does not document it, and it may be 1 ms, so the
// engine only compares the value with zero.
const tick = 100 * time.Nanosecond

// Server reads the instance's name, version and edition.
func (c *Client) Server(ctx context.Context) (Server, error) {
	var s Server
	err := c.query(ctx, queryServer(), func(rows *sql.Rows) error {
		var name sql.NullString // NULL after sp_dropserver without sp_addserver
		err := rows.Scan(&name, &s.Version, &s.Edition, &s.EngineEdition, &s.ProductVersion)
		s.Name = name.String
		return err
	})
	s.Version = strings.TrimSpace(strings.SplitN(s.Version, "\n", 2)[0])
	return s, err
}

// Started returns the instance's start time, by its own clock and without a time zone. Use it only to detect
// restarts.
func (c *Client) Started(ctx context.Context) (string, error) {
	var at time.Time
	err := c.query(ctx, queryStarted(), func(rows *sql.Rows) error { return rows.Scan(&at) })
	if err != nil {
		return "", err
	}
	return at.Format("2006-01-02T15:04:05.000"), nil
}

// invalidColumn is the error for a column that an older version lacks.
const invalidColumn = 207

// Databases reads the state of every database.
func (c *Client) Databases(ctx context.Context) ([]DatabaseRow, error) {
	all, err := c.readDatabases(ctx, queryDatabases())
	if NumberOf(err) == invalidColumn {
		return c.readDatabases(ctx, queryDatabases2012())
	}
	return all, err
}

func (c *Client) readDatabases(ctx context.Context, s Statement) ([]DatabaseRow, error) {
	var all []DatabaseRow
	err := c.query(ctx, s, func(rows *sql.Rows) error {
		var r DatabaseRow
		var state, wait, recovery sql.NullString
		durability := sql.NullString{String: DurabilityDisabled}
		into := []any{&r.Name, &r.ID, &state, &wait, &recovery}
		if s == queryDatabases() {
			into = append(into, &durability)
		}
		if err := rows.Scan(into...); err != nil {
			return err
		}
		r.State, r.LogWait = upperText(state), upperText(wait)
		r.RecoveryModel, r.DelayedDurability = upperText(recovery), upperText(durability)
		all = append(all, r)
		return nil
	})
	return all, err
}

// Mirroring reads every mirroring session of the instance.
func (c *Client) Mirroring(ctx context.Context) ([]MirroringRow, error) {
	var all []MirroringRow
	err := c.query(ctx, queryMirroring(), func(rows *sql.Rows) error {
		r, err := scanMirroring(rows)
		all = append(all, r)
		return err
	})
	return all, err
}

func scanMirroring(rows *sql.Rows) (MirroringRow, error) {
	var (
		r                                                          MirroringRow
		guid                                                       mssql.NullUniqueIdentifier
		databaseState, state, role, safety, partner, instance, wit sql.NullString
		witnessState                                               sql.NullString
		sequence, safetySequence, timeout                          sql.NullInt64
	)
	err := rows.Scan(&r.Database, &r.ID, &databaseState, &guid, &state, &role, &sequence, &safety, &safetySequence,
		&partner, &instance, &wit, &witnessState, &r.FailoverLSN, &r.EndOfLog, &timeout)
	if err != nil {
		return r, err
	}
	r.GUID = formatGUID(guid)
	r.DatabaseState, r.State, r.Role, r.Safety = upperText(databaseState), upperText(state), upperText(role),
		upperText(safety)
	r.RoleSequence = int32(sequence.Int64)
	r.SafetySeq = int32(safetySequence.Int64)
	r.Partner = strings.TrimSpace(partner.String)
	r.PartnerName = strings.TrimSpace(instance.String)
	r.Witness, r.WitnessState = strings.TrimSpace(wit.String), upperText(witnessState)
	r.Timeout = time.Duration(timeout.Int64) * time.Second
	return r, nil
}

// Endpoint reads the mirroring endpoint; false if the instance has none.
func (c *Client) Endpoint(ctx context.Context) (EndpointRow, bool, error) {
	var r EndpointRow
	found := false
	err := c.query(ctx, queryEndpoint(), func(rows *sql.Rows) error {
		var role, state sql.NullString
		found = true
		err := rows.Scan(&r.Name, &role, &state)
		r.Role, r.State = upperText(role), upperText(state)
		return err
	})
	return r, found, err
}

// Counters reads the counters of the mirroring sessions.
func (c *Client) Counters(ctx context.Context) ([]CounterRow, error) {
	return c.readCounters(ctx, queryCounters())
}

// LogsUsed returns the usage of each transaction log, in percent.
func (c *Client) LogsUsed(ctx context.Context) ([]CounterRow, error) {
	return c.readCounters(ctx, queryLogs())
}

func (c *Client) readCounters(ctx context.Context, s Statement) ([]CounterRow, error) {
	var all []CounterRow
	err := c.query(ctx, s, func(rows *sql.Rows) error {
		var r CounterRow
		if err := rows.Scan(&r.Database, &r.Counter, &r.Value); err != nil {
			return err
		}
		// The view's columns have a fixed width.
		r.Database = strings.TrimSpace(r.Database)
		r.Counter = strings.TrimSpace(r.Counter)
		all = append(all, r)
		return nil
	})
	return all, err
}

// Diagnostics runs sp_server_diagnostics. That can take five seconds, so it uses a separate connection.
func (c *Client) Diagnostics(ctx context.Context) ([]DiagnosticRow, error) {
	var all []DiagnosticRow
	err := c.queryOn(ctx, c.slow, commandTimeout, queryDiagnostics(), func(rows *sql.Rows) error {
		r, err := scanDiagnostic(rows)
		all = append(all, r)
		return err
	})
	return all, err
}

// scanDiagnostic reads the two relevant columns by name, because the others vary by version.
func scanDiagnostic(rows *sql.Rows) (DiagnosticRow, error) {
	var r DiagnosticRow
	columns, err := rows.Columns()
	if err != nil {
		return r, err
	}
	into := make([]any, len(columns))
	for i, column := range columns {
		switch strings.ToLower(column) {
		case "component_name":
			into[i] = &r.Component
		case "state_desc":
			into[i] = &r.State
		default:
			into[i] = new(any)
		}
	}
	err = rows.Scan(into...)
	r.Component = strings.ToLower(r.Component)
	r.State = strings.ToLower(r.State)
	return r, err
}

func upperText(s sql.NullString) string { return strings.ToUpper(strings.TrimSpace(s.String)) }

// formatGUID returns a GUID in upper case, "" for NULL.
func formatGUID(g mssql.NullUniqueIdentifier) string {
	if !g.Valid {
		return ""
	}
	return strings.ToUpper(g.UUID.String())
}
