package tsql

import (
	"strconv"
	"strings"
)

// Major versions of SQL Server.
const (
	Version2012 = 11
	Version2016 = 13
	Version2017 = 14 // CLUSTER_TYPE = EXTERNAL
	Version2019 = 15 // write leases
	Version2022 = 16 // contained groups
)

// Values of SERVERPROPERTY('EngineEdition').
const (
	EditionStandard   = 2
	EditionEnterprise = 3 // also Developer and Evaluation
	EditionExpress    = 4
)

// Major returns the major version of a product version such as 16.0.4185.3. If there is none it returns 0, which fails
// every comparison with a minimum.
func Major(productVersion string) int {
	first, _, _ := strings.Cut(productVersion, ".")
	n, err := strconv.Atoi(first)
	if err != nil {
		return 0
	}
	return n
}

// ServerProperties returns one row: server_name, version (@@VERSION), product_version, edition, engine_edition,
// is_hadr_enabled, is_integrated_security_only, platform (Linux or Windows), data_path and log_path. Any login may run
// it. The casts are needed because SERVERPROPERTY returns sql_variant.
func ServerProperties() Statement {
	return Statement{Text: `SELECT @@SERVERNAME AS server_name, @@VERSION AS version,
       CAST(SERVERPROPERTY('ProductVersion') AS nvarchar(128)) AS product_version,
       CAST(SERVERPROPERTY('Edition') AS nvarchar(128)) AS edition,
       CAST(SERVERPROPERTY('EngineEdition') AS int) AS engine_edition,
       CAST(SERVERPROPERTY('IsHadrEnabled') AS int) AS is_hadr_enabled,
       CAST(SERVERPROPERTY('IsIntegratedSecurityOnly') AS int) AS is_integrated_security_only,
       CASE WHEN @@VERSION LIKE N'% on Linux%' THEN N'Linux' ELSE N'Windows' END AS platform,
       CAST(SERVERPROPERTY('InstanceDefaultDataPath') AS nvarchar(260)) AS data_path,
       CAST(SERVERPROPERTY('InstanceDefaultLogPath') AS nvarchar(260)) AS log_path`}
}

// ClientListeners returns ip_address and port of each TCP socket that accepts T-SQL. It needs VIEW SERVER STATE.
func ClientListeners() Statement {
	return Statement{Text: "SELECT ip_address, port FROM sys.dm_tcp_listener_states WHERE type = 0"}
}

// Shutdown stops the instance at once, without a checkpoint. The connection usually breaks before an answer arrives.
func Shutdown() Statement { return Statement{Text: "SHUTDOWN WITH NOWAIT"} }
