package sqlserver

import (
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// The statements*.go files hold every statement that a running agent sends. No other package can make one: a
// Statement has no exported field, and only Client.Admin, which is for the tools, takes anything else. Names are
// quoted here, once.

// Mode is a bit set of the SQL Server engines.
type Mode uint8

// The modes.
const (
	ModeRescue       Mode = 1 << iota // SQL Server's own witness decides; the agent replaces it when it fails
	ModeMirroring                     // mirroring without SQL Server's witness
	ModeAvailability                  // availability group with CLUSTER_TYPE = EXTERNAL
)

const (
	modesMirrored = ModeRescue | ModeMirroring
	modesDeciding = ModeMirroring | ModeAvailability
	modesAll      = ModeRescue | ModeMirroring | ModeAvailability
)

// Right is the permission that a statement needs.
type Right uint8

// The rights, as deploy/sqlserver/create-login.sql grants them.
const (
	RightNone Right = iota // any login
	// RightServerState is VIEW SERVER STATE (SQL Server 2022: VIEW SERVER PERFORMANCE STATE does as well).
	RightServerState
	// RightDefinition is VIEW ANY DEFINITION.
	RightDefinition
	// RightMirroring is membership in sysadmin. Other logins see NULL in sys.database_mirroring for a mirror
	// database, and cannot be resolved in a database that cannot be opened.
	RightMirroring
	// RightEndpoint is ALTER ANY ENDPOINT.
	RightEndpoint
	// RightDatabase is ALTER ANY DATABASE.
	RightDatabase
	// RightGroup is ALTER ANY AVAILABILITY GROUP.
	RightGroup
	// RightProbe is UPDATE on the table witness_agent.probe of the database that is probed.
	RightProbe
)

// Statement is T-SQL that the agent may send.
type Statement struct {
	text  string
	modes Mode
	right Right
}

// Text returns the T-SQL.
func (s Statement) Text() string { return s.text }

// Modes returns the engines that send the statement.
func (s Statement) Modes() Mode { return s.modes }

// Right returns the permission that the statement needs.
func (s Statement) Right() Right { return s.right }

// quoteString quotes a string.
func quoteString(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }

// Queries.

// queryServer selects the instance's name, version and edition. The name is shown, and never identifies anything.
func queryServer() Statement {
	return Statement{`SELECT @@SERVERNAME, @@VERSION, CAST(SERVERPROPERTY('Edition') AS nvarchar(128)),
       CAST(SERVERPROPERTY('EngineEdition') AS int),
       CAST(SERVERPROPERTY('ProductVersion') AS nvarchar(128))`, modesAll, RightNone}
}

// queryStarted selects the instance's start time, which changes with every start.
func queryStarted() Statement {
	return Statement{"SELECT sqlserver_start_time FROM sys.dm_os_sys_info", modesAll, RightServerState}
}

// queryDatabases selects the state of every database.
func queryDatabases() Statement {
	return Statement{`SELECT name, database_id, state_desc, log_reuse_wait_desc, recovery_model_desc,
       delayed_durability_desc FROM sys.databases`, modesAll, RightDefinition}
}

// queryDatabases2012 is queryDatabases for SQL Server 2012, which has no delayed durability.
func queryDatabases2012() Statement {
	return Statement{
		"SELECT name, database_id, state_desc, log_reuse_wait_desc, recovery_model_desc FROM sys.databases",
		modesAll, RightDefinition,
	}
}

// queryLogin selects the agent's login name and whether it is a member of sysadmin.
func queryLogin() Statement {
	return Statement{
		"SELECT SUSER_SNAME() AS login_name, IS_SRVROLEMEMBER(N'sysadmin') AS is_sysadmin", modesDeciding, RightNone,
	}
}

// queryPermissions selects the login's effective permissions on the server, implied ones included.
func queryPermissions() Statement {
	return Statement{"SELECT permission_name FROM sys.fn_my_permissions(NULL, N'SERVER')", modesDeciding, RightNone}
}

// queryEndpoint selects the mirroring endpoint: one per instance.
func queryEndpoint() Statement {
	return Statement{
		"SELECT name, role_desc, state_desc FROM sys.database_mirroring_endpoints", modesAll, RightDefinition,
	}
}

// queryLogs selects the usage of each transaction log, in percent.
func queryLogs() Statement {
	return Statement{`SELECT instance_name, counter_name, cntr_value FROM sys.dm_os_performance_counters
 WHERE object_name LIKE N'%:Databases%' AND counter_name = N'Percent Log Used'`, modesAll, RightServerState}
}

// queryDiagnostics runs SQL Server's own health check, which can take five seconds.
func queryDiagnostics() Statement {
	return Statement{"EXEC sp_server_diagnostics", modesAll, RightServerState}
}

// WriteProbe writes one row of the probe's table, which never grows. Its commit waits for the database's log disk
// and, as every commit does, for the mirror.
func WriteProbe(database string) Statement {
	text := "UPDATE " + tsql.Name(database) + ".[witness_agent].[probe] SET [beat] = [beat] + 1"
	return Statement{text, modesAll, RightProbe}
}

// Statements lists one of each statement, with example names.
func Statements() []Statement {
	common := []Statement{
		queryServer(), queryStarted(), queryDatabases(), queryDatabases2012(), queryEndpoint(), queryLogs(),
		queryDiagnostics(),
		queryLogin(), queryPermissions(), WriteProbe("rtcxds"),
	}
	return slices.Concat(common, mirroringStatements(), groupStatements())
}
