package doctor

import (
	"context"
	"errors"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// Server holds the properties of an instance and of the current login. Any login can read them.
type Server struct {
	Name          string // @@SERVERNAME
	Version       string // such as 16.0.4185.3
	Edition       string
	EngineEdition int
	Windows       bool
	HADR          bool
	// WindowsLoginsOnly means that SQL logins are refused.
	WindowsLoginsOnly bool

	Login       string
	Sysadmin    bool
	Permissions []tsql.Permission
}

// Inspect logs in to an instance and reads its Server.
func Inspect(ctx context.Context, client *sqlserver.Client) (Server, error) {
	properties, err := oneRow(client.Admin(ctx, tsql.ServerProperties()))
	if err != nil {
		return Server{}, err
	}
	me, err := oneRow(client.Admin(ctx, tsql.Me()))
	if err != nil {
		return Server{}, err
	}
	s := Server{
		Name: asText(properties["server_name"]), Version: asText(properties["product_version"]),
		Edition: asText(properties["edition"]), EngineEdition: asInt(properties["engine_edition"]),
		Windows: asText(properties["platform"]) == "Windows", HADR: asInt(properties["is_hadr_enabled"]) == 1,
		WindowsLoginsOnly: asInt(properties["is_integrated_security_only"]) == 1,
		Login:             asText(me["login_name"]), Sysadmin: asInt(me["is_sysadmin"]) == 1,
	}
	permissions, err := client.Admin(ctx, tsql.MyPermissions())
	for _, row := range permissions {
		s.Permissions = append(s.Permissions, tsql.Permission(asText(row["permission_name"])))
	}
	return s, err
}

// Major returns the major version, or 0 if it is not known.
func (s Server) Major() int { return tsql.Major(s.Version) }

// Basic reports whether the edition has only basic availability groups, of one database each.
func (s Server) Basic() bool { return s.EngineEdition == tsql.EditionStandard }

// Unsuitable returns why the instance cannot hold a copy of the databases in a mode, or nil.
func (s Server) Unsuitable(mode sqlserver.Mode) error {
	for _, w := range sqlserver.EditionWarnings(s.product()) {
		if w.NotReady {
			return errors.New(w.Text)
		}
	}
	switch {
	case mode == sqlserver.ModeAvailability && s.Major() < tsql.Version2017:
		return fmt.Errorf("version %s has no CLUSTER_TYPE = EXTERNAL, which came with SQL Server 2017", s.Version)
	case s.Major() < tsql.Version2012:
		return fmt.Errorf("version %s has no sp_server_diagnostics, which came with SQL Server 2012", s.Version)
	}
	return nil
}

func (s Server) product() sqlserver.Server {
	return sqlserver.Server{Name: s.Name, Edition: s.Edition, EngineEdition: s.EngineEdition, ProductVersion: s.Version}
}

func oneRow(rows tsql.Rows, err error) (map[string]any, error) {
	if err != nil {
		return nil, err
	}
	if len(rows) == 0 {
		return nil, errors.New("SQL Server returned no row")
	}
	return rows[0], nil
}

// asText returns a column's text; NULL is empty.
func asText(value any) string {
	s, _ := value.(string)
	return s
}

// asInt returns the value of an integer or bit column; NULL is 0.
func asInt(value any) int {
	if set, _ := value.(bool); set {
		return 1
	}
	n, _ := value.(int64)
	return int(n)
}

// IsSystemDatabase reports whether a database is one that every instance has and that is never replicated.
func IsSystemDatabase(row sqlserver.DatabaseRow) bool { return row.ID <= 4 }
