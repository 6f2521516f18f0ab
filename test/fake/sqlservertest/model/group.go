package model

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// This file has the views and statements of availability groups.

// Roles, modes and states as the views name them.
const (
	groupPrimary   = "PRIMARY"
	groupSecondary = "SECONDARY"
	groupResolving = "RESOLVING"

	clusterExternal = "EXTERNAL"
	clusterNone     = "NONE"

	modeSync       = "SYNCHRONOUS_COMMIT"
	modeAsync      = "ASYNCHRONOUS_COMMIT"
	modeConfigOnly = "CONFIGURATION_ONLY"

	groupSynchronized     = "SYNCHRONIZED"
	groupSynchronizing    = "SYNCHRONIZING"
	groupNotSynchronizing = "NOT SYNCHRONIZING"

	byUser    = "SUSPEND_FROM_USER"
	byPartner = "SUSPEND_FROM_PARTNER"
	byRestart = "SUSPEND_FROM_RESTART"
)

// GroupVerb is what ALTER AVAILABILITY GROUP, or ALTER DATABASE ... SET HADR, asks for. Knobs.FailNext takes one, as a
// Verb, with the group's or the database's name.
type GroupVerb string

// The verbs. Some take an argument: SECONDARY, a number, a number of seconds, the CLUSTER_TYPE, a database.
const (
	GroupFailover GroupVerb = "FAILOVER"
	GroupForce    GroupVerb = "FORCE_FAILOVER_ALLOW_DATA_LOSS"
	GroupOffline  GroupVerb = "OFFLINE"
	GroupRole     GroupVerb = "ROLE"
	GroupRequired GroupVerb = "REQUIRED_SYNCHRONIZED_SECONDARIES_TO_COMMIT"
	GroupLease    GroupVerb = "WRITE_LEASE_VALIDITY"
	GroupJoin     GroupVerb = "JOIN"
	GroupGrant    GroupVerb = "GRANT"

	GroupAddDatabase    GroupVerb = "ADD DATABASE"
	GroupRemoveDatabase GroupVerb = "REMOVE DATABASE"
	GroupDBFailover     GroupVerb = "DB_FAILOVER"
	// GroupAddReplica takes a ReplicaSpec as JSON.
	GroupAddReplica GroupVerb = "ADD REPLICA"
	// These two are MODIFY REPLICA. Their argument is the value, a space, and the replica's server name.
	GroupMode           GroupVerb = "AVAILABILITY_MODE"
	GroupSessionTimeout GroupVerb = "SESSION_TIMEOUT"

	HadrSuspend GroupVerb = "HADR SUSPEND"
	HadrResume  GroupVerb = "HADR RESUME"
)

// GroupSpec is CREATE AVAILABILITY GROUP, on the instance that becomes primary.
type GroupSpec struct {
	Name             string
	ClusterType      string // EXTERNAL or NONE
	DBFailover       bool
	Required         int
	Lease            int // WRITE_LEASE_VALIDITY in seconds; 0: none
	Databases        []string
	Replicas         []ReplicaSpec
	ZeroLease        bool // WRITE_LEASE_VALIDITY = 0 was given
	Basic, Contained bool
}

// ReplicaSpec is one REPLICA ON of it.
type ReplicaSpec struct {
	Server, Endpoint string // @@SERVERNAME, TCP://host:port
	Mode             string // SYNCHRONOUS_COMMIT, ASYNCHRONOUS_COMMIT, CONFIGURATION_ONLY
	// FailoverMode and SeedingMode are empty where the statement leaves them out.
	FailoverMode, SeedingMode string
	SessionTimeout            int // seconds; 0: the default
}

// Group is a row of sys.availability_groups with the local replica's row of sys.dm_hadr_availability_replica_states.
type Group struct {
	ID, Name, ClusterType string
	Sequence              int64
	Required              int32
	DBFailover            bool
	Local                 Replica
	// LeaseTicks is write_lease_remaining_ticks, in the unit that GroupBehavior selects; negative: NULL.
	LeaseTicks int64
	// Configuring is current_configuration_commit_start_time_utc; zero: NULL.
	Configuring      time.Time
	Basic, Contained bool
}

// Replica is a row of sys.availability_replicas with its row of sys.dm_hadr_availability_replica_states; of a replica
// that is not known here the states are empty, which stands for NULL.
type Replica struct {
	GroupID, Group, ID, Server, Endpoint string
	Mode                                 string
	IsLocal                              bool
	Role                                 string
	Operational                          string // local replica only
	Recovery                             string // local replica only
	Connected                            string
	Health                               string
	FailoverMode, SeedingMode            string
	SessionTimeout                       int
}

// GroupDatabase is a row of sys.dm_hadr_database_replica_states.
type GroupDatabase struct {
	GroupID, Group, ReplicaID, Database, ID string
	DatabaseID                              int32
	IsLocal, IsPrimary                      bool
	State                                   string
	DatabaseState                           string // local replica only
	Suspended                               bool
	SuspendReason                           string
	Hardened, Committed                     LSN // zero: NULL
	RedoQueueKB, RedoRateKB                 int64
	SendQueueKB, SendRateKB                 int64
}

// Groups returns the groups of this instance.
func (i *Instance) Groups() []Group {
	var rows []Group
	i.runInLoop(func() {
		for _, g := range i.groups.all {
			rows = append(rows, g.viewRow())
		}
	})
	return rows
}

// Replicas returns the replicas of all groups.
func (i *Instance) Replicas() []Replica {
	var rows []Replica
	i.runInLoop(func() {
		for _, g := range i.groups.all {
			for _, r := range g.Config.Replicas {
				rows = append(rows, g.replicaRow(r))
			}
		}
	})
	return rows
}

// GroupDatabases returns the databases of all groups, on each replica that is known here.
func (i *Instance) GroupDatabases() []GroupDatabase {
	var rows []GroupDatabase
	i.runInLoop(func() {
		for _, g := range i.groups.all {
			for _, r := range g.Config.Replicas {
				if r.ID == g.Self || g.Role == groupPrimary && r.Mode != modeConfigOnly {
					rows = append(rows, g.databaseRows(r)...)
				}
			}
		}
	})
	return rows
}

// CreateGroup implements CREATE AVAILABILITY GROUP. The other replicas have the databases copied to them when they JOIN
// (SEEDING_MODE = AUTOMATIC).
func (i *Instance) CreateGroup(_ context.Context, spec GroupSpec) error {
	return i.callInLoop(func() error { return i.groups.createGroup(spec) })
}

// AlterGroup implements ALTER AVAILABILITY GROUP. external is true if external_cluster is set in the session context.
func (i *Instance) AlterGroup(ctx context.Context, name string, verb GroupVerb, argument string, external bool) error {
	if p, ok := i.knobs.takePlanned(name, Verb(verb)); ok {
		if p.error != nil {
			return p.error
		}
		return nil
	}
	if i.options.NoHADR {
		return errNoHADR()
	}
	if verb == GroupJoin {
		late := userError(47106, "Cannot join availability group '%s': no primary has sent its configuration.", name)
		return i.retryInLoop(ctx, joinLimit, late, func() (bool, error) { return i.groups.joinGroup(name, argument) })
	}
	// Start the operation once; later rounds wait for it to finish.
	begun := false
	run := func(g *group) (bool, error) {
		if begun {
			return g.isDone(verb), nil
		}
		begun = true
		var err error
		if verb == GroupFailover || verb == GroupForce {
			err = g.beginFailover(verb == GroupForce, external)
		} else {
			err = g.alter(verb, argument)
		}
		return err != nil || g.isDone(verb), err
	}
	// Without a majority of replicas, a configuration change blocks until the client gives up.
	return i.retryInLoop(ctx, alterLimit, userError(41131, "The operation on availability group '%s' timed out.", name),
		func() (bool, error) {
			g := i.groups.byName(name)
			if g == nil {
				return true, userError(15151, "Cannot alter the availability group '%s', because it does not exist.", name)
			}
			return run(g)
		})
}

// isDone reports whether a started statement may return.
func (g *group) isDone(verb GroupVerb) bool {
	switch {
	case verb.changesConfig():
		return g.configuring.IsZero()
	case verb == GroupOffline:
		return g.leaving == nil || !g.behavior().OfflineBlocks
	default:
		return g.taking == nil || g.taking.needsMajority || !g.taking.until.IsZero()
	}
}

// changesConfig reports whether the verb changes the group's configuration, which needs a majority.
func (v GroupVerb) changesConfig() bool {
	return slices.Contains([]GroupVerb{
		GroupRequired, GroupAddDatabase, GroupRemoveDatabase, GroupDBFailover, GroupAddReplica, GroupMode,
		GroupSessionTimeout,
	}, v)
}

const (
	joinLimit  = 10 * time.Second
	alterLimit = time.Hour
)

// AlterHadr implements ALTER DATABASE ... SET HADR SUSPEND or RESUME.
func (i *Instance) AlterHadr(_ context.Context, db string, verb GroupVerb) error {
	if p, ok := i.knobs.takePlanned(db, Verb(verb)); ok {
		if p.error != nil {
			return p.error
		}
		return nil
	}
	return i.callInLoop(func() error {
		g, d := i.groups.byDatabase(db)
		if g == nil {
			return userError(35220, "Database '%s' is not in an availability group.", db)
		}
		switch verb {
		case HadrSuspend:
			return g.suspendDatabase(d, byUser)
		case HadrResume:
			return g.suspendDatabase(d, "")
		default:
			return wrongValue(verb, "")
		}
	})
}

func (g *group) viewRow() Group {
	c := g.Config
	row := Group{
		ID: c.ID, Name: c.Name, ClusterType: c.ClusterType, Sequence: c.Sequence, Required: int32(c.Required),
		DBFailover: c.DBFailover, Configuring: g.configuring, LeaseTicks: g.leaseTicks(),
		Basic: c.Basic, Contained: c.Contained,
	}
	if r := g.findReplica(g.Self); r != nil {
		row.Local = g.replicaRow(*r)
	}
	return row
}

func (g *group) replicaRow(r replica) Replica {
	row := Replica{
		GroupID: g.Config.ID, Group: g.Config.Name, ID: r.ID, Server: r.Server, Endpoint: endpointURL(r.Endpoint),
		Mode:    r.Mode,
		IsLocal: r.ID == g.Self, FailoverMode: r.FailoverMode, SeedingMode: r.SeedingMode, SessionTimeout: r.sessionTimeout(),
	}
	if !row.IsLocal && g.Role != groupPrimary {
		return row
	}
	row.Role, row.Connected, row.Health = groupSecondary, "DISCONNECTED", "NOT_HEALTHY"
	if row.IsLocal {
		row.Role, row.Operational, row.Recovery = g.Role, "ONLINE", "ONLINE"
		switch {
		case g.taking != nil:
			row.Role, row.Operational = groupResolving, "PENDING_FAILOVER"
		case g.Role == groupResolving:
			row.Operational = "OFFLINE"
		}
	}
	switch {
	case row.IsLocal && g.Role == groupPrimary, row.IsLocal && g.upstream, !row.IsLocal && g.peer(r.ID).connected:
		row.Connected = "CONNECTED"
	}
	all := g.databaseRows(r)
	if len(all) == 0 {
		row.Recovery = ""
	}
	if len(all) > 0 || r.Mode == modeConfigOnly && row.Connected == "CONNECTED" && g.behavior().ConfigOnlyHealthy {
		row.Health = synchronizationHealth(r.Mode, all)
	}
	return row
}

// synchronizationHealth returns the health of a replica's least healthy database.
func synchronizationHealth(mode string, databases []GroupDatabase) string {
	health := "HEALTHY"
	for _, d := range databases {
		switch {
		case d.State == groupNotSynchronizing:
			return "NOT_HEALTHY"
		case d.State == groupSynchronizing && mode == modeSync:
			health = "PARTIALLY_HEALTHY"
		}
	}
	return health
}

// databaseRows returns a replica's databases as this one knows them.
func (g *group) databaseRows(r replica) []GroupDatabase {
	var rows []GroupDatabase
	for _, member := range g.Config.Databases {
		d := g.i.findDatabase(member.Name)
		if d == nil || r.Mode == modeConfigOnly {
			continue
		}
		row := GroupDatabase{
			GroupID: g.Config.ID, Group: g.Config.Name, ReplicaID: r.ID, Database: d.name, ID: member.ID, DatabaseID: d.id,
			IsLocal: r.ID == g.Self, State: g.syncState(r, member.ID),
			SuspendReason: g.Config.Suspended[copyKey(r.ID, member.ID)],
		}
		row.IsPrimary = row.IsLocal == (g.Role == groupPrimary) && g.Role != groupResolving && row.IsLocal
		row.Suspended = row.SuspendReason != ""
		if row.IsLocal {
			row.DatabaseState = g.databaseState(d)
			row.Hardened = d.firstAfter(d.endLSN())
			if d.redone > 0 {
				row.Committed = d.records[d.redone-1].LSN
			}
			if reason := g.Reasons[member.ID]; row.Suspended && reason != "" {
				row.SuspendReason = reason
			}
			row.RedoQueueKB, row.RedoRateKB = d.redoQueue()/1024, redoRate
			if g.Role == groupPrimary {
				row.Committed = d.endLSN()
				row.Hardened = LSN{} // the minimum over the secondaries, or NULL; the fake shows NULL
			}
		} else {
			acked := g.peer(r.ID).acked[member.ID]
			row.Committed, row.Hardened = acked, d.firstAfter(acked)
			for _, lacking := range d.recordsAfter(acked) {
				row.SendQueueKB += lacking.queueSize()
			}
			row.SendQueueKB, row.SendRateKB = row.SendQueueKB/1024, sendRate
		}
		rows = append(rows, row)
	}
	return rows
}

const redoRate, sendRate = 10_000, 10_000 // KB per second, as the views show them

// firstAfter returns last_hardened_lsn of a copy whose log ends at end: the start of the first block that it lacks.
func (d *database) firstAfter(end LSN) LSN {
	if end == (LSN{}) {
		return end
	}
	if rest := d.recordsAfter(end); len(rest) > 0 {
		return rest[0].LSN
	}
	return d.nextLSN()
}

// syncState returns the synchronization state of a replica's copy. A replica without a primary always shows NOT
// SYNCHRONIZING.
func (g *group) syncState(r replica, db string) string {
	k := copyKey(r.ID, db)
	local := r.ID == g.Self
	switch {
	case g.taking != nil, g.Role == groupResolving, g.Config.Suspended[k] != "":
		return groupNotSynchronizing
	case local && g.Role == groupPrimary && r.Mode == modeSync:
		return groupSynchronized
	case local && g.Role == groupPrimary:
		return groupSynchronizing
	case local && !g.upstream, !local && !g.peer(r.ID).connected:
		return groupNotSynchronizing
	case g.Config.Synced[k]:
		return groupSynchronized
	default:
		return groupSynchronizing
	}
}

// databaseState returns a local database's state as the views name it.
func (g *group) databaseState(d *database) string {
	switch {
	case d.suspect:
		return "SUSPECT"
	case g.Role == groupResolving, g.taking != nil, g.Role == groupPrimary && !g.ready:
		return "RECOVERING"
	case g.Role == groupPrimary && !g.recovered && g.behavior().RecoveryNeedsSecondaries:
		return "RECOVERING"
	default:
		return "ONLINE"
	}
}

func copyKey(replica, db string) string { return replica + "/" + db }

// serverName normalizes a server name for comparison.
func serverName(name string) string { return strings.ToUpper(strings.TrimSpace(name)) }

func errGroup(number int32, g *group, text string) *Error {
	return userError(number, "Availability group '%s': %s", g.Config.Name, text)
}

func wrongValue(verb GroupVerb, argument string) *Error {
	return userError(102, "%s", fmt.Sprintf("Incorrect syntax near '%s = %s'.", verb, argument))
}
