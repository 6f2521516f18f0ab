package sqlserver

import (
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// Each query covers all groups of the instance, so that a health check needs the same round trips for any number.

// queryGroups selects the groups and this instance's part in them.
func queryGroups() Statement {
	return Statement{`SELECT ag.group_id, ag.name, ag.sequence_number, ag.required_synchronized_secondaries_to_commit,
       ag.cluster_type_desc, ag.db_failover, ars.replica_id, ars.role_desc, ars.operational_state_desc,
       ars.recovery_health_desc, ars.connected_state_desc, ars.synchronization_health_desc
  FROM sys.availability_groups ag
  JOIN sys.dm_hadr_availability_replica_states ars ON ars.group_id = ag.group_id AND ars.is_local = 1`,
		ModeAvailability, RightServerState}
}

// queryLeases selects the remaining write lease and any pending configuration change. The columns exist from SQL
// Server 2019 on.
func queryLeases() Statement {
	return Statement{`SELECT ag.name, ars.write_lease_remaining_ticks, ars.current_configuration_commit_start_time_utc
  FROM sys.availability_groups ag
  JOIN sys.dm_hadr_availability_replica_states ars ON ars.group_id = ag.group_id AND ars.is_local = 1`,
		ModeAvailability, RightServerState}
}

// queryReplicas selects the replicas of the groups; the state of another replica is known to the primary only.
func queryReplicas() Statement {
	return Statement{`SELECT ag.name, ar.replica_id, ar.replica_server_name, ar.endpoint_url, ar.availability_mode_desc,
       ars.is_local, ars.role_desc, ars.connected_state_desc, ars.synchronization_health_desc
  FROM sys.availability_groups ag
  JOIN sys.availability_replicas ar ON ar.group_id = ag.group_id
  LEFT JOIN sys.dm_hadr_availability_replica_states ars ON ars.replica_id = ar.replica_id`,
		ModeAvailability, RightServerState}
}

// queryGroupDatabases selects the databases of the groups on each replica that is known here.
func queryGroupDatabases() Statement {
	return Statement{`SELECT ag.name, d.name, drs.group_database_id, drs.replica_id, drs.is_local, drs.is_primary_replica,
       drs.synchronization_state_desc, drs.database_state_desc, drs.is_suspended, drs.suspend_reason_desc,
       drs.last_hardened_lsn, drs.last_commit_lsn, drs.redo_queue_size, drs.redo_rate,
       drs.log_send_queue_size, drs.log_send_rate
  FROM sys.availability_groups ag
  JOIN sys.dm_hadr_database_replica_states drs ON drs.group_id = ag.group_id
  JOIN sys.databases d ON d.database_id = drs.database_id`,
		ModeAvailability, RightServerState}
}

// Commands for availability groups.

// asClusterManager identifies the session as the cluster manager. FAILOVER needs it, and Microsoft's agent sends
// it before every command. It applies to one session only, so it is part of the batch.
const asClusterManager = "EXEC sp_set_session_context @key = N'external_cluster', @value = N'yes'; "

// GroupFailover makes this replica the primary; on the secondary. SQL Server refuses it (41142) unless every
// database is known to have all acknowledged commits. It may return before the role has changed.
func GroupFailover(group string) Statement { return alterGroup(group, "FAILOVER") }

// GroupOffline moves the primary replica to RESOLVING, in which it rejects clients.
func GroupOffline(group string) Statement { return alterGroup(group, "OFFLINE") }

// GroupSecondary makes a RESOLVING replica a secondary.
func GroupSecondary(group string) Statement { return alterGroup(group, "SET (ROLE = SECONDARY)") }

// GroupRequire sets how many synchronized secondaries must have a commit before it is acknowledged; on the primary.
func GroupRequire(group string, secondaries int) Statement {
	return alterGroup(group, fmt.Sprintf("SET (REQUIRED_SYNCHRONIZED_SECONDARIES_TO_COMMIT = %d)", secondaries))
}

// GroupLease lets clients write for that long from now on, in whole seconds; in any role.
func GroupLease(group string, left time.Duration) Statement {
	return alterGroup(group, fmt.Sprintf("SET (WRITE_LEASE_VALIDITY = %d)", left/time.Second))
}

func alterGroup(group, what string) Statement {
	text := asClusterManager + "ALTER AVAILABILITY GROUP " + tsql.Name(group) + " " + what
	return Statement{text, ModeAvailability, RightGroup}
}

// HadrResume resumes data movement for an availability database.
func HadrResume(database string) Statement {
	return Statement{"ALTER DATABASE " + tsql.Name(database) + " SET HADR RESUME", ModeAvailability, RightDatabase}
}

func groupStatements() []Statement {
	const database, group = "rtcxds", "lync"
	return []Statement{
		queryGroups(), queryLeases(), queryReplicas(), queryGroupDatabases(),
		GroupFailover(group), GroupOffline(group), GroupSecondary(group), GroupRequire(group, 1),
		GroupLease(group, 10*time.Second), HadrResume(database),
	}
}
