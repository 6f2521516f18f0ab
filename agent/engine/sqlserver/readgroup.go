package sqlserver

import (
	"context"
	"database/sql"
	"math"
	"strings"
	"time"

	mssql "github.com/microsoft/go-mssqldb"
)

// GroupState is an availability group as one instance shows it.
type GroupState struct {
	Group     GroupRow
	Replicas  []ReplicaRow
	Databases []GroupDatabaseRow // a secondary sees only its own
	Lease     Lease
}

// Groups reads all availability groups of the instance.
func (c *Client) Groups(ctx context.Context) ([]GroupState, error) {
	groups, err := c.GroupRows(ctx)
	if err != nil || len(groups) == 0 {
		return nil, err
	}
	replicas, err := c.readReplicas(ctx)
	if err != nil {
		return nil, err
	}
	databases, err := c.groupDatabases(ctx)
	if err != nil {
		return nil, err
	}
	leases, err := c.readLeases(ctx)
	if err != nil {
		return nil, err
	}
	all := make([]GroupState, len(groups))
	for i, g := range groups {
		key := strings.ToLower(g.Name)
		all[i] = GroupState{Group: g, Replicas: replicas[key], Databases: databases[key], Lease: leases[key]}
	}
	return all, nil
}

// GroupRows reads the instance's role in each of its groups, in one round trip.
func (c *Client) GroupRows(ctx context.Context) ([]GroupRow, error) {
	var all []GroupRow
	err := c.query(ctx, queryGroups(), func(rows *sql.Rows) error {
		var (
			r                                                         GroupRow
			id, replica                                               mssql.NullUniqueIdentifier
			sequence, required                                        sql.NullInt64
			failover                                                  sql.NullBool
			cluster, role, operational, recovery, connected, synchron sql.NullString
		)
		err := rows.Scan(&id, &r.Name, &sequence, &required, &cluster, &failover, &replica, &role, &operational,
			&recovery, &connected, &synchron)
		r.ID, r.ReplicaID = formatGUID(id), formatGUID(replica)
		r.Sequence = sequence.Int64
		r.Required = int32(required.Int64)
		r.DatabaseFailover = failover.Bool
		r.ClusterType, r.Role, r.OperationalState = upperText(cluster), upperText(role), upperText(operational)
		r.RecoveryHealth, r.Connected, r.SynchronizeHealth = upperText(recovery), upperText(connected), upperText(synchron)
		all = append(all, r)
		return err
	})
	return all, err
}

// Group reads one group and this instance's part in it; false if the instance does not know it.
func (c *Client) Group(ctx context.Context, group string) (GroupRow, bool, error) {
	all, err := c.GroupRows(ctx)
	for _, r := range all {
		if strings.EqualFold(r.Name, group) {
			return r, true, err
		}
	}
	return GroupRow{}, false, err
}

// Lease reads a group's write lease. SQL Server shows it from 2019 on; before that it is not known.
func (c *Client) Lease(ctx context.Context, group string) (Lease, error) {
	all, err := c.readLeases(ctx)
	return all[strings.ToLower(group)], err
}

// Replicas reads a group's replicas.
func (c *Client) Replicas(ctx context.Context, group string) ([]ReplicaRow, error) {
	all, err := c.readReplicas(ctx)
	return all[strings.ToLower(group)], err
}

// GroupDatabases reads the databases of a group. A secondary sees only its own.
func (c *Client) GroupDatabases(ctx context.Context, group string) ([]GroupDatabaseRow, error) {
	all, err := c.groupDatabases(ctx)
	return all[strings.ToLower(group)], err
}

// The maps below are keyed by the group's name in lower case.

func (c *Client) readLeases(ctx context.Context) (map[string]Lease, error) {
	all := map[string]Lease{}
	err := c.query(ctx, queryLeases(), func(rows *sql.Rows) error {
		var group string
		var ticks sql.NullInt64
		var configuring sql.NullTime
		err := rows.Scan(&group, &ticks, &configuring)
		// NULL means unknown: a restarted replica shows it although its group has a lease.
		l := Lease{Known: ticks.Valid, Configuring: configuring.Time}
		if ticks.Int64 > math.MaxInt64/int64(tick) {
			l.Unlimited = true
			l.Left = math.MaxInt64
		} else {
			l.Left = time.Duration(max(ticks.Int64, 0)) * tick
		}
		all[strings.ToLower(group)] = l
		return err
	})
	if NumberOf(err) == invalidColumn {
		return all, nil
	}
	return all, err
}

func (c *Client) readReplicas(ctx context.Context) (map[string][]ReplicaRow, error) {
	all := map[string][]ReplicaRow{}
	err := c.query(ctx, queryReplicas(), func(rows *sql.Rows) error {
		var (
			group                                                string
			r                                                    ReplicaRow
			id                                                   mssql.NullUniqueIdentifier
			server, endpoint, mode, role, connected, synchronize sql.NullString
			local                                                sql.NullBool
		)
		err := rows.Scan(&group, &id, &server, &endpoint, &mode, &local, &role, &connected, &synchronize)
		r.ID = formatGUID(id)
		r.Server = strings.TrimSpace(server.String)
		r.Endpoint = strings.TrimSpace(endpoint.String)
		r.Mode, r.Local, r.Role = upperText(mode), local.Bool, upperText(role)
		r.Connected, r.SynchronizeHealth = upperText(connected), upperText(synchronize)
		group = strings.ToLower(group)
		all[group] = append(all[group], r)
		return err
	})
	return all, err
}

func (c *Client) groupDatabases(ctx context.Context) (map[string][]GroupDatabaseRow, error) {
	all := map[string][]GroupDatabaseRow{}
	err := c.query(ctx, queryGroupDatabases(), func(rows *sql.Rows) error {
		var (
			group                              string
			r                                  GroupDatabaseRow
			id, replica                        mssql.NullUniqueIdentifier
			local, primary, suspended          sql.NullBool
			state, databaseState, why          sql.NullString
			redo, redoRate, unsent, unsentRate sql.NullInt64
		)
		err := rows.Scan(&group, &r.Database, &id, &replica, &local, &primary, &state, &databaseState, &suspended, &why,
			&r.Hardened, &r.Committed, &redo, &redoRate, &unsent, &unsentRate)
		r.GroupID, r.ReplicaID, r.Local, r.Primary = formatGUID(id), formatGUID(replica), local.Bool, primary.Bool
		r.State, r.DatabaseState = upperText(state), upperText(databaseState)
		r.Suspended, r.SuspendReason = suspended.Bool, upperText(why)
		r.RedoQueueKB = redo.Int64
		r.RedoRateKB = redoRate.Int64
		r.SendQueueKB = unsent.Int64
		r.SendRateKB = unsentRate.Int64
		group = strings.ToLower(group)
		all[group] = append(all[group], r)
		return err
	})
	return all, err
}
