package doctor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// State is an instance's logins, endpoint, databases and replication.
type State struct {
	Logins    map[string]string // SID by lower-case name
	Endpoint  *Endpoint         // nil if there is none
	Databases []sqlserver.DatabaseRow
	// BackedUp has, by name, whether a database has had a full backup in the full recovery model; nil if not known.
	BackedUp map[string]bool
	Sessions []sqlserver.MirroringRow
	Groups   []Group
}

// Endpoint is the database mirroring endpoint, which availability groups use too.
type Endpoint struct {
	Name, Role, State, Owner, Authentication string
	Port                                     int
	Granted, Denied                          []string // logins, for CONNECT
}

// Group is an availability group as one instance sees it.
type Group struct {
	Name, ClusterType string
	DBFailover        bool
	Databases         []string // whether or not they have joined here
	Role              string   // of this instance
	Replicas          []sqlserver.ReplicaRow
	Copies            []sqlserver.GroupDatabaseRow
}

var errHidden = errors.New("the login lacks permissions, so SQL Server would hide what is to be checked")

// ReadState reads the state of the instance that Inspect described as server.
func ReadState(ctx context.Context, client *sqlserver.Client, server Server) (State, error) {
	// Without these the views leave rows out and report no error, so everything would seem to be missing.
	for _, needed := range []tsql.Permission{tsql.ViewServerState, tsql.ViewAnyDefinition} {
		if !server.Sysadmin && !slices.Contains(server.Permissions, needed) {
			return State{}, errHidden
		}
	}
	var s State
	reads := []func(context.Context, *sqlserver.Client) error{s.readLogins, s.readEndpoint, s.readDatabases}
	if server.Major() > tsql.Version2012 { // which lacks a column of that query
		reads = append(reads, s.readBackups)
	}
	if server.HADR && server.Major() >= tsql.Version2017 {
		reads = append(reads, s.readGroups)
	}
	for _, read := range reads {
		if err := read(ctx, client); err != nil {
			return State{}, err
		}
	}
	return s, nil
}

func (s *State) readLogins(ctx context.Context, client *sqlserver.Client) error {
	rows, err := client.Admin(ctx, tsql.Logins())
	s.Logins = map[string]string{}
	for _, row := range rows {
		s.Logins[strings.ToLower(asText(row["name"]))] = asText(row["sid"])
	}
	return err
}

func (s *State) readEndpoint(ctx context.Context, client *sqlserver.Client) error {
	rows, err := client.Admin(ctx, tsql.Endpoints())
	if err != nil || len(rows) == 0 {
		return err
	}
	row := rows[0]
	s.Endpoint = &Endpoint{
		Name: asText(row["name"]), Role: asText(row["role_desc"]), State: asText(row["state_desc"]),
		Owner:          asText(row["owner"]),
		Authentication: asText(row["connection_auth_desc"]), Port: asInt(row["port"]),
	}
	grants, err := client.Admin(ctx, tsql.EndpointGrants())
	for _, grant := range grants {
		if asText(grant["state_desc"]) == "DENY" {
			s.Endpoint.Denied = append(s.Endpoint.Denied, asText(grant["grantee"]))
		} else {
			s.Endpoint.Granted = append(s.Endpoint.Granted, asText(grant["grantee"]))
		}
	}
	return err
}

func (s *State) readDatabases(ctx context.Context, client *sqlserver.Client) (err error) {
	s.Databases, err = client.Databases(ctx)
	if err != nil {
		return err
	}
	s.Sessions, err = client.Mirroring(ctx)
	return err
}

func (s *State) readBackups(ctx context.Context, client *sqlserver.Client) error {
	rows, err := client.Admin(ctx, tsql.Databases())
	s.BackedUp = map[string]bool{}
	for _, row := range rows {
		s.BackedUp[asText(row["name"])] = row["last_log_backup_lsn"] != nil
	}
	return err
}

func (s *State) readGroups(ctx context.Context, client *sqlserver.Client) error {
	rows, err := client.Admin(ctx, tsql.Groups())
	if err != nil {
		return err
	}
	members, err := client.Admin(ctx, tsql.GroupDatabases())
	if err != nil {
		return err
	}
	for _, row := range rows {
		g := Group{
			Name: asText(row["name"]), ClusterType: asText(row["cluster_type_desc"]), DBFailover: asInt(row["db_failover"]) == 1,
		}
		for _, member := range members {
			if asText(member["group_name"]) == g.Name {
				g.Databases = append(g.Databases, asText(member["database_name"]))
			}
		}
		state, _, stateErr := client.Group(ctx, g.Name)
		replicas, replicasErr := client.Replicas(ctx, g.Name)
		copies, copiesErr := client.GroupDatabases(ctx, g.Name)
		if err := cmp.Or(stateErr, replicasErr, copiesErr); err != nil {
			return err
		}
		g.Role = state.Role
		g.Replicas = replicas
		g.Copies = copies
		s.Groups = append(s.Groups, g)
	}
	return nil
}

// Database returns a database by name.
func (s State) Database(name string) (sqlserver.DatabaseRow, bool) {
	return findByName(s.Databases, name, func(d sqlserver.DatabaseRow) string { return d.Name })
}

// Session returns the mirroring session of a database.
func (s State) Session(database string) (sqlserver.MirroringRow, bool) {
	return findByName(s.Sessions, database, func(r sqlserver.MirroringRow) string { return r.Database })
}

// Group returns an availability group by name.
func (s State) Group(name string) (Group, bool) {
	return findByName(s.Groups, name, func(g Group) string { return g.Name })
}

// Writable reports whether a database accepts writes on this instance.
func (s State) Writable(database string) bool {
	if d, _ := s.Database(database); d.State != sqlserver.DatabaseOnline {
		return false
	}
	return !slices.ContainsFunc(s.Groups, func(g Group) bool {
		return g.Role != sqlserver.GroupRolePrimary && containsName(g.Databases, database)
	})
}

// Progress returns how far a database is prepared for replication.
func (s State) Progress(name string) recipe.Database {
	d, _ := s.Database(name)
	return recipe.Database{Name: name, FullRecovery: d.RecoveryModel == "FULL", BackedUp: s.BackedUp[d.Name]}
}
