package sqlservertest

import (
	"slices"
	"strings"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/tds"
)

// groupCatalog returns the views of one availability group.
var groupCatalog = map[string]func(i *run, group string) tds.Result{
	"JOIN sys.dm_hadr_availability_replica_states ars ON ars.group_id = ag.group_id AND ars.is_local = 1": groupView,
	"JOIN sys.availability_replicas ar ON ar.group_id = ag.group_id" +
		" LEFT JOIN sys.dm_hadr_availability_replica_states ars ON ars.replica_id = ar.replica_id": replicasView,
	"JOIN sys.dm_hadr_database_replica_states drs ON drs.group_id = ag.group_id" +
		" JOIN sys.databases d ON d.database_id = drs.database_id": groupDatabasesView,
}

// groupView returns a group and the local replica's part in it.
func groupView(i *run, name string) tds.Result {
	type G = model.Group
	fields := []field[G]{
		{"ag.group_id", tds.GUID, func(g G) any { return g.ID }},
		{"ag.name", tds.Text, func(g G) any { return g.Name }},
		{"ag.sequence_number", tds.BigInt, func(g G) any { return g.Sequence }},
		{"ag.required_synchronized_secondaries_to_commit", tds.Int, func(g G) any { return int64(g.Required) }},
		{"ag.cluster_type_desc", tds.Text, func(g G) any { return g.ClusterType }},
		{"ag.db_failover", tds.Bit, func(g G) any { return g.DBFailover }},
		{"ag.basic_features", tds.Bit, func(g G) any { return g.Basic }},
		{"ag.is_contained", tds.Bit, func(g G) any { return g.Contained }},
		{"ag.is_distributed", tds.Bit, func(G) any { return false }},
		{"ars.replica_id", tds.GUID, func(g G) any { return g.Local.ID }},
		{"ars.role_desc", tds.Text, func(g G) any { return orNull(g.Local.Role) }},
		{"ars.operational_state_desc", tds.Text, func(g G) any { return orNull(g.Local.Operational) }},
		{"ars.recovery_health_desc", tds.Text, func(g G) any { return orNull(g.Local.Recovery) }},
		{"ars.connected_state_desc", tds.Text, func(g G) any { return orNull(g.Local.Connected) }},
		{"ars.synchronization_health_desc", tds.Text, func(g G) any { return orNull(g.Local.Health) }},
		{"ars.write_lease_remaining_ticks", tds.BigInt, func(g G) any {
			if g.LeaseTicks < 0 {
				return nil
			}
			return g.LeaseTicks
		}},
		{"ars.current_configuration_commit_start_time_utc", tds.DateTime, func(g G) any {
			if g.Configuring.IsZero() {
				return nil
			}
			return g.Configuring
		}},
	}
	if strings.HasPrefix(i.model.Options().Version, "14.") {
		fields = slices.DeleteFunc(fields, func(f field[G]) bool {
			return f.name == "ag.is_contained" || f.name == "ars.current_configuration_commit_start_time_utc"
		})
	}
	return view(filterByGroup(i.model.Groups(), name, func(g G) string { return g.Name }), fields...)
}

// filterByGroup returns the rows of a group, or all rows if no group is named.
func filterByGroup[T any](all []T, group string, of func(T) string) []T {
	var found []T
	for _, one := range all {
		if group == "" || strings.EqualFold(of(one), group) {
			found = append(found, one)
		}
	}
	return found
}

func replicasView(i *run, group string) tds.Result {
	type R = model.Replica
	return view(filterByGroup(i.model.Replicas(), group, func(r R) string { return r.Group }),
		field[R]{"ag.name", tds.Text, func(r R) any { return r.Group }},
		field[R]{"ar.session_timeout", tds.Int, func(r R) any { return int64(r.SessionTimeout) }},
		field[R]{"ar.failover_mode_desc", tds.Text, func(r R) any { return orNull(r.FailoverMode) }},
		field[R]{"ar.seeding_mode_desc", tds.Text, func(r R) any { return orNull(r.SeedingMode) }},
		field[R]{"ar.replica_id", tds.GUID, func(r R) any { return r.ID }},
		field[R]{"ar.replica_server_name", tds.Text, func(r R) any { return r.Server }},
		field[R]{"ar.endpoint_url", tds.Text, func(r R) any { return r.Endpoint }},
		field[R]{"ar.availability_mode_desc", tds.Text, func(r R) any { return r.Mode }},
		field[R]{"ars.is_local", tds.Bit, func(r R) any {
			if !r.IsLocal && r.Role == "" && r.Connected == "" {
				return nil // its state is not known here
			}
			return r.IsLocal
		}},
		field[R]{"ars.role_desc", tds.Text, func(r R) any { return orNull(r.Role) }},
		field[R]{"ars.connected_state_desc", tds.Text, func(r R) any { return orNull(r.Connected) }},
		field[R]{"ars.synchronization_health_desc", tds.Text, func(r R) any { return orNull(r.Health) }},
	)
}

func groupDatabasesView(i *run, group string) tds.Result {
	type D = model.GroupDatabase
	return view(filterByGroup(i.model.GroupDatabases(), group, func(d D) string { return d.Group }),
		field[D]{"ag.name", tds.Text, func(d D) any { return d.Group }},
		field[D]{"d.name", tds.Text, func(d D) any { return d.Database }},
		field[D]{"drs.group_database_id", tds.GUID, func(d D) any { return orNull(d.ID) }},
		field[D]{"drs.replica_id", tds.GUID, func(d D) any { return d.ReplicaID }},
		field[D]{"drs.is_local", tds.Bit, func(d D) any { return d.IsLocal }},
		field[D]{"drs.is_primary_replica", tds.Bit, func(d D) any { return d.IsPrimary }},
		field[D]{"drs.synchronization_state_desc", tds.Text, func(d D) any { return orNull(d.State) }},
		field[D]{"drs.database_state_desc", tds.Text, func(d D) any { return orNull(d.DatabaseState) }},
		field[D]{"drs.is_suspended", tds.Bit, func(d D) any { return d.Suspended }},
		field[D]{"drs.suspend_reason_desc", tds.Text, func(d D) any { return orNull(d.SuspendReason) }},
		field[D]{"drs.last_hardened_lsn", tds.Numeric, func(d D) any { return numericLSN(d.Hardened) }},
		field[D]{"drs.last_commit_lsn", tds.Numeric, func(d D) any { return numericLSN(d.Committed) }},
		field[D]{"drs.redo_queue_size", tds.BigInt, func(d D) any { return d.RedoQueueKB }},
		field[D]{"drs.redo_rate", tds.BigInt, func(d D) any { return d.RedoRateKB }},
		field[D]{"drs.log_send_queue_size", tds.BigInt, func(d D) any { return d.SendQueueKB }},
		field[D]{"drs.log_send_rate", tds.BigInt, func(d D) any { return d.SendRateKB }},
	)
}
