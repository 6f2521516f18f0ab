package sqlserver

import "github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"

// queryMirroring selects every mirroring session. It reads states as text, because the documentation contradicts
// itself on the numbers 5 and 6.
func queryMirroring() Statement {
	return Statement{`SELECT d.name, d.database_id, d.state_desc, m.mirroring_guid, m.mirroring_state_desc,
       m.mirroring_role_desc, m.mirroring_role_sequence, m.mirroring_safety_level_desc,
       m.mirroring_safety_sequence, m.mirroring_partner_name, m.mirroring_partner_instance,
       m.mirroring_witness_name, m.mirroring_witness_state_desc, m.mirroring_failover_lsn,
       m.mirroring_end_of_log_lsn, m.mirroring_connection_timeout
  FROM sys.database_mirroring m JOIN sys.databases d ON d.database_id = m.database_id
 WHERE m.mirroring_guid IS NOT NULL`, modesMirrored, RightMirroring}
}

// queryCounters selects the mirroring queues. Despite their names, Redo Bytes/sec and Log Bytes Sent/sec are
// cumulative.
func queryCounters() Statement {
	return Statement{`SELECT instance_name, counter_name, cntr_value FROM sys.dm_os_performance_counters
 WHERE object_name LIKE N'%:Database Mirroring%'`, modesMirrored, RightServerState}
}

// Commands for mirrored databases. All run in master.

// PartnerFailover exchanges the roles of a synchronized pair; on the principal. Nothing is lost.
func PartnerFailover(database string) Statement {
	return alterDatabase(database, "SET PARTNER FAILOVER", ModeMirroring)
}

// ForceService makes a mirror the principal although the principal is gone; on the mirror. Commits that it had
// not received are lost.
func ForceService(database string) Statement {
	return alterDatabase(database, "SET PARTNER FORCE_SERVICE_ALLOW_DATA_LOSS", ModeMirroring)
}

// PartnerResume resumes a suspended session; on the principal. After forced service, the former principal
// discards commits that the new principal lacks.
func PartnerResume(database string) Statement {
	return alterDatabase(database, "SET PARTNER RESUME", ModeMirroring)
}

// SafetyFull makes commits wait for the mirror's disk; on the principal.
func SafetyFull(database string) Statement {
	return alterDatabase(database, "SET PARTNER SAFETY FULL", ModeMirroring)
}

// WitnessOff removes SQL Server's witness from a session; on the principal.
func WitnessOff(database string) Statement {
	return alterDatabase(database, "SET WITNESS OFF", ModeRescue)
}

// WitnessSet sets a session's SQL Server witness; on the principal, while all three are connected.
func WitnessSet(database, address string) Statement {
	return alterDatabase(database, "SET WITNESS = "+quoteString(address), ModeRescue)
}

func alterDatabase(database, what string, mode Mode) Statement {
	return Statement{"ALTER DATABASE " + tsql.Name(database) + " " + what, mode, RightDatabase}
}

// EndpointStop stops the mirroring endpoint until EndpointStart, even across restarts.
func EndpointStop(endpoint string) Statement {
	return Statement{"ALTER ENDPOINT " + tsql.Name(endpoint) + " STATE = STOPPED", ModeMirroring, RightEndpoint}
}

// EndpointStart opens the mirroring endpoint.
func EndpointStart(endpoint string) Statement {
	return Statement{"ALTER ENDPOINT " + tsql.Name(endpoint) + " STATE = STARTED", ModeMirroring, RightEndpoint}
}

func mirroringStatements() []Statement {
	const database, endpoint = "rtcxds", "Mirroring"
	return []Statement{
		queryMirroring(), queryCounters(),
		PartnerFailover(database), ForceService(database), PartnerResume(database), SafetyFull(database),
		WitnessOff(database), WitnessSet(database, "TCP://witness.example:7022"),
		EndpointStop(endpoint), EndpointStart(endpoint),
	}
}
