package availability

import (
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// Values of SQL Server's views.
const (
	connected    = "CONNECTED"
	disconnected = "DISCONNECTED"
	// notSynchronizing is the state of a database whose replica has no primary, and of one that is suspended.
	notSynchronizing = "NOT SYNCHRONIZING"
	// pendingFailover is the operational state of a replica that becomes primary.
	pendingFailover = "PENDING_FAILOVER"
)

// database is one database of a group on one replica.
type database = sqlserver.GroupDatabaseRow

// view is one group as one instance shows it.
type view struct {
	sqlserver.GroupState
	name  string // as configured
	known bool   // the instance has the group
}

func (v view) exists() bool      { return v.known }
func (v view) isPrimary() bool   { return v.known && v.Group.Role == sqlserver.GroupRolePrimary }
func (v view) isSecondary() bool { return v.known && v.Group.Role == sqlserver.GroupRoleSecondary }
func (v view) isResolving() bool { return v.known && !v.isPrimary() && !v.isSecondary() }

// isPending reports whether the replica is changing its role.
func (v view) isPending() bool {
	return v.Group.OperationalState == pendingFailover || v.Group.OperationalState == "PENDING"
}

// isSettled reports whether no change of the group's configuration is under way, as far as the server shows it.
func (v view) isSettled() bool { return v.Lease.Configuring.IsZero() }

// isOffline reports whether the replica accepts no writes, and no restart changes that.
func (v view) isOffline() bool {
	return v.known && !v.isPrimary() && v.Group.ClusterType == sqlserver.ClusterExternal
}

// isConnectedSecondary reports whether this is a secondary that is connected to its primary.
func (v view) isConnectedSecondary() bool {
	return v.isSecondary() && v.Group.Connected != disconnected
}

// isReplicating reports whether this is a secondary that receives the changes of every database.
func (v view) isReplicating() bool {
	return v.isConnectedSecondary() && allMatch(v.localDatabases(), isMovingData)
}

// localDatabases returns the databases of the group as this replica has them.
func (v view) localDatabases() []database {
	return filter(v.Databases, func(d database) bool { return d.Local })
}

// remoteDatabases returns the databases of the other data replica, as a primary sees them. Whether a primary also
// lists rows for the configuration-only replica is not documented.
func (v view) remoteDatabases() []database {
	return filter(v.Databases, func(d database) bool {
		return !d.Local && !slices.ContainsFunc(v.Replicas, func(r sqlserver.ReplicaRow) bool {
			return r.ID == d.ReplicaID && r.Mode == sqlserver.ModeConfigurationOnly
		})
	})
}

// localReplica returns the local replica; false if it is not listed.
func (v view) localReplica() (sqlserver.ReplicaRow, bool) {
	return findUnique(v.Replicas, func(r sqlserver.ReplicaRow) bool {
		return r.Local || (r.ID != "" && r.ID == v.Group.ReplicaID)
	})
}

// partnerReplica returns the second data replica; false if there is none, or several.
func (v view) partnerReplica() (sqlserver.ReplicaRow, bool) {
	self, listed := v.localReplica()
	other, ok := findUnique(v.Replicas, func(r sqlserver.ReplicaRow) bool {
		return r.ID != self.ID && r.Mode != sqlserver.ModeConfigurationOnly
	})
	return other, listed && ok
}

// configReplica returns the configuration-only replica; false if there is none, or several.
func (v view) configReplica() (sqlserver.ReplicaRow, bool) {
	return findUnique(v.Replicas, func(r sqlserver.ReplicaRow) bool { return r.Mode == sqlserver.ModeConfigurationOnly })
}

// isAttached reports whether this is a primary whose other data replica receives every database.
func (v view) isAttached() bool {
	other, ok := v.partnerReplica()
	return ok && v.isPrimary() && other.Connected != disconnected && v.allJoined() &&
		allMatch(v.remoteDatabases(), isMovingData)
}

// isSynchronized reports whether this is a primary whose other data replica has every acknowledged commit.
func (v view) isSynchronized() bool {
	return v.isAttached() && allMatch(v.remoteDatabases(), isSynchronizedCopy)
}

// allJoined reports whether this primary's other replica has joined with each of the group's databases.
func (v view) allJoined() bool { return missingFrom(v.remoteDatabases(), v.localDatabases()) == "" }

// views are the groups of a pair, in the order of the configuration. They fail over together.
type views []view

// selectGroups splits an instance's groups into those that are named and the rest.
func selectGroups(names []string, groups []sqlserver.GroupState) (named, rest views) {
	for _, name := range names {
		named = append(named, view{name: name})
	}
	for _, g := range groups {
		if i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, g.Group.Name) }); i >= 0 {
			named[i].GroupState, named[i].known = g, true
		} else {
			rest = append(rest, view{GroupState: g, name: g.Group.Name, known: true})
		}
	}
	return named, rest
}

func (vs views) all(is func(view) bool) bool { return allMatch(vs, is) }
func (vs views) any(is func(view) bool) bool { return slices.ContainsFunc(vs, is) }

// splitMissing leaves out the groups that the instance lacks, so that a typo, or a name that was added too early, does
// not stop the others. Without the first group nothing identifies the pair, and nothing is left out.
func (vs views) splitMissing() (present views, missing []string) {
	missing = filter(vs, func(v view) bool { return !v.known }).names()
	if !vs[0].known {
		return vs, missing
	}
	return filter(vs, view.exists), missing
}

// byName returns the group of that name, or one that is not known.
func (vs views) byName(name string) view {
	v, _ := findUnique(vs, func(v view) bool { return v.name == name })
	return v
}

func (vs views) names() (names []string) {
	for _, v := range vs {
		names = append(names, v.name)
	}
	return names
}

func (vs views) localDatabases() []database  { return vs.collectDatabases(view.localDatabases) }
func (vs views) remoteDatabases() []database { return vs.collectDatabases(view.remoteDatabases) }

func (vs views) collectDatabases(side func(view) []database) (list []database) {
	for _, v := range vs {
		list = append(list, side(v)...)
	}
	return list
}

// firstProblem returns the first non-empty result of find.
func (vs views) firstProblem(find func(view) string) string {
	for _, v := range vs {
		if problem := find(v); problem != "" {
			return problem
		}
	}
	return ""
}

// id identifies the pair's data: the GUID of the first group, so that groups can be added to a pair. It is empty if
// the instance lacks that group.
func (vs views) id() string { return vs[0].Group.ID }

// isMovingData reports whether a database is receiving changes.
func isMovingData(d database) bool {
	return !d.Suspended && (d.State == sqlserver.StateSynchronized || d.State == sqlserver.StateSynchronizing)
}

// isSynchronizedCopy reports whether a database has every acknowledged commit, as long as commits are held.
func isSynchronizedCopy(d database) bool {
	return !d.Suspended && d.State == sqlserver.StateSynchronized
}

// missingFrom returns the name of a wanted database that the list lacks; "" if there is none.
func missingFrom(list, wanted []database) string {
	have := byID(list)
	for _, d := range wanted {
		if _, ok := have[d.GroupID]; !ok {
			return d.Database
		}
	}
	return ""
}

func byID(list []database) map[string]database {
	index := make(map[string]database, len(list))
	for _, d := range list {
		index[d.GroupID] = d
	}
	return index
}

// describeOthers lists the databases that do not match, with their states.
func describeOthers(list []database, is func(database) bool) string {
	if len(list) == 0 {
		return "no database"
	}
	var parts []string
	for _, d := range list {
		switch {
		case is(d):
		case d.Suspended:
			parts = append(parts, d.Database+" "+d.State+" suspended")
		default:
			parts = append(parts, d.Database+" "+d.State)
		}
	}
	return strings.Join(parts, ", ")
}

// allMatch reports whether the list is not empty and every element matches.
func allMatch[T any](list []T, is func(T) bool) bool {
	return len(list) > 0 && !slices.ContainsFunc(list, func(x T) bool { return !is(x) })
}

func filter[S ~[]T, T any](list S, is func(T) bool) S {
	return slices.DeleteFunc(slices.Clone(list), func(x T) bool { return !is(x) })
}

// findUnique returns the only matching element; false if there is none, or several.
func findUnique[T any](list []T, is func(T) bool) (x T, ok bool) {
	if found := filter(list, is); len(found) == 1 {
		return found[0], true
	}
	return x, false
}
