package tsql

import (
	"strconv"
	"strings"
)

// Groups returns name, cluster_type_desc, db_failover and basic_features of every availability group. It needs SQL
// Server 2017 and VIEW ANY DEFINITION.
func Groups() Statement {
	return Statement{Text: "SELECT name, cluster_type_desc, db_failover, basic_features FROM sys.availability_groups"}
}

// GroupDatabases returns group_name and database_name of every database in a group, whether or not it has joined here.
func GroupDatabases() Statement {
	return Statement{Text: `SELECT g.name AS group_name, c.database_name
  FROM sys.availability_databases_cluster c JOIN sys.availability_groups g ON g.group_id = c.group_id`}
}

// Group describes an availability group with CLUSTER_TYPE = EXTERNAL and DB_FAILOVER = ON.
type Group struct {
	Name      string
	Databases []string
	Replicas  []Replica
	// Basic is for Standard edition: one database and two replicas with data.
	Basic bool
	// Contained gives the group its own master and msdb. It needs SQL Server 2022 and excludes Basic.
	Contained bool
	// LeaseSeconds is the first write lease; 0 for a group without one. It starts at once, so renew it during setup.
	LeaseSeconds int
}

// Replica is a synchronous replica with automatic seeding, or a configuration-only replica.
type Replica struct {
	Server            string // @@SERVERNAME
	EndpointURL       string // TCP://host:port
	ConfigurationOnly bool
}

func (r Replica) clause() string {
	// SQL Server refuses any further option for a configuration-only replica.
	mode := "CONFIGURATION_ONLY"
	if !r.ConfigurationOnly {
		mode = "SYNCHRONOUS_COMMIT, FAILOVER_MODE = EXTERNAL, SEEDING_MODE = AUTOMATIC"
	}
	return Literal(r.Server) + " WITH (ENDPOINT_URL = " + Literal(r.EndpointURL) + ", AVAILABILITY_MODE = " + mode + ")"
}

// CreateGroup creates a group on the instance that becomes its primary. Each database needs the full recovery model and
// a full backup.
func CreateGroup(g Group) Statement {
	options := "CLUSTER_TYPE = EXTERNAL, DB_FAILOVER = ON"
	if g.Basic {
		options += ", BASIC"
	}
	if g.Contained {
		options += ", CONTAINED"
	}
	if g.LeaseSeconds > 0 {
		options += ", WRITE_LEASE_VALIDITY = " + strconv.Itoa(g.LeaseSeconds)
	}
	var databases, replicas []string
	for _, database := range g.Databases {
		databases = append(databases, Name(database))
	}
	for _, r := range g.Replicas {
		replicas = append(replicas, r.clause())
	}
	members := ""
	if len(databases) > 0 {
		members = " DATABASE " + strings.Join(databases, ", ")
	}
	return statement("CREATE AVAILABILITY GROUP %s WITH (%s) FOR%s REPLICA ON %s",
		Name(g.Name), options, members, strings.Join(replicas, ", "))
}

// JoinGroup joins a secondary or configuration-only replica to the group.
func JoinGroup(group string) Statement {
	return alterGroup(group, "JOIN WITH (CLUSTER_TYPE = EXTERNAL)")
}

// GrantCreateAnyDatabase lets automatic seeding create databases on this replica. It is not for a configuration-only
// replica.
func GrantCreateAnyDatabase(group string) Statement {
	return alterGroup(group, "GRANT CREATE ANY DATABASE")
}

// SetDBFailover makes the group report a failed database. Run it on the primary.
func SetDBFailover(group string) Statement { return alterGroup(group, "SET (DB_FAILOVER = ON)") }

// AddDatabase adds a database to the group. Run it on the primary.
func AddDatabase(group, database string) Statement {
	return alterGroup(group, "ADD DATABASE "+Name(database))
}

// AddReplica adds a replica, which must then run JoinGroup. Run it on the primary.
func AddReplica(group string, r Replica) Statement {
	return alterGroup(group, "ADD REPLICA ON "+r.clause())
}

// SetSynchronous makes commits wait for a replica. Run it on the primary.
func SetSynchronous(group, server string) Statement {
	return alterGroup(group, "MODIFY REPLICA ON "+Literal(server)+" WITH (AVAILABILITY_MODE = SYNCHRONOUS_COMMIT)")
}

// JoinDatabase joins a secondary's restored copy of a database to the group.
func JoinDatabase(group, database string) Statement {
	return alterDatabase(database, "HADR AVAILABILITY GROUP = "+Name(group))
}

// SuspendDatabase pauses data movement for this replica's copy of a database.
func SuspendDatabase(database string) Statement { return alterDatabase(database, "HADR SUSPEND") }

// ForceFailover makes this replica the primary even if it lacks commits. The session context must be set in the same
// batch, because the next one may use another connection.
func ForceFailover(group string) Statement {
	return Statement{Text: "EXEC sp_set_session_context @key = N'external_cluster', @value = N'yes'; " +
		alterGroup(group, "FORCE_FAILOVER_ALLOW_DATA_LOSS").Text}
}

// DropGroup removes a group from this instance if it exists. Run it on every replica. The databases remain, RESTORING
// on a secondary.
func DropGroup(group string) Statement {
	return statement("IF EXISTS (SELECT * FROM sys.availability_groups WHERE name = %s) DROP AVAILABILITY GROUP %s",
		Literal(group), Name(group))
}

func alterGroup(group, action string) Statement {
	return statement("ALTER AVAILABILITY GROUP %s %s", Name(group), action)
}
