package doctor

import (
	"cmp"
	"net"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/agent/warning"
)

// primaryOf names the instance on which a group is changed.
func (r *report) primaryOf(g Group) string {
	if g.Role == sqlserver.GroupRolePrimary {
		return r.local.Name
	}
	if there, _ := r.partner.Group(g.Name); there.Role == sqlserver.GroupRolePrimary {
		return r.partner.Name
	}
	return "the primary"
}

func (r *report) judgeGroups() {
	for _, configured := range r.config.GroupNames() {
		name := checkGroup + " " + configured
		g, ok := r.local.Group(configured)
		if _, there := r.partner.Group(configured); !ok && there {
			r.bad(name, recipe.Join(recipe.Host{Server: r.local.Name}, configured), "this instance has not joined it")
		} else if !ok {
			r.bad(name, setupFix(), "this instance has no such group")
		} else {
			r.judgeGroup(name, g)
		}
	}
	if groups := r.pairGroups(); len(groups) > 0 {
		r.judgeGroupRules(groups)
	}
}

// judgeGroupRules reports the engine's findings, with exact statements where more is known here than in the engine.
func (r *report) judgeGroupRules(groups []Group) {
	const name = checkGroup + " rules"
	if r.groupProblemsErr != nil {
		r.bad(name, recipe.Note("fix that, and run doctor again"), "not checked: %v", r.groupProblemsErr)
	} else if len(r.groupProblems) == 0 {
		r.good(name, "CLUSTER_TYPE = EXTERNAL, two synchronous replicas and a configuration-only one, the same primary")
	}
	for _, w := range r.groupProblems {
		var fix []recipe.Step
		switch {
		case w.Code == warning.GroupMissing.Code,
			strings.HasPrefix(w.Code, "database_"), strings.HasPrefix(w.Code, "delayed_"):
			continue // The check of that group or database has reported it, and knows where its remedy runs.
		case w.Code == warning.GroupUnsupported.Code:
			fix = r.synchronousFix(groups)
		case w.Code == warning.ConfigurationReplicaMissing.Code:
			fix = r.addThirdFix(groups)
		}
		if len(fix) > 0 {
			r.bad(name, fix, "%s", w.Text)
		} else {
			w.Remedy = cmp.Or(w.Remedy,
				"change the group; docs/guides/sql-server-setup.md creates one that the agent can manage")
			r.warning(name, w, sqlOn(r.primaryOf(groups[0])))
		}
	}
}

func (r *report) synchronousFix(groups []Group) (fix []recipe.Step) {
	for _, g := range groups {
		for _, replica := range g.Replicas {
			if replica.Mode == sqlserver.ModeAsynchronous && g.ClusterType == sqlserver.ClusterExternal {
				fix = append(fix, recipe.Run(r.primaryOf(g), tsql.SetSynchronous(g.Name, replica.Server))...)
			}
		}
	}
	return fix
}

// addThirdFix adds the configured configuration-only instance, if it is prepared, to the groups that have none.
func (r *report) addThirdFix(groups []Group) (fix []recipe.Step) {
	host, _, err := net.SplitHostPort(r.third.address)
	if err != nil || r.third.Endpoint == nil {
		return nil
	}
	third := recipe.Host{Server: r.third.Name, Host: host, Port: r.third.Endpoint.Port, ConfigurationOnly: true}
	for _, g := range groups {
		if !slices.ContainsFunc(g.Replicas, func(replica sqlserver.ReplicaRow) bool {
			return replica.Mode == sqlserver.ModeConfigurationOnly
		}) {
			replica := tsql.Replica{Server: third.Server, EndpointURL: third.URL(), ConfigurationOnly: true}
			fix = slices.Concat(fix, recipe.Run(r.primaryOf(g), tsql.AddReplica(g.Name, replica)), recipe.Join(third, g.Name))
		}
	}
	return fix
}

func (r *report) judgeGroup(name string, g Group) {
	primary := r.primaryOf(g)
	switch {
	case g.Role != sqlserver.GroupRolePrimary && g.Role != sqlserver.GroupRoleSecondary:
		r.weak(name, recipe.Note("start the agent, which gives the replica its role once the pair exists"),
			"this replica is %s, as it is after a restart or a fence", cmp.Or(g.Role, sqlserver.GroupRoleResolving))
	case len(g.Databases) == 0:
		r.bad(name, recipe.Run(primary, tsql.AddDatabase(g.Name, "<database>")), "it has no database")
	default:
		r.good(name, "this replica is %s", g.Role)
	}
	if !g.DBFailover {
		r.weak(name+" DB_FAILOVER", recipe.Run(primary, tsql.SetDBFailover(g.Name)),
			"it is OFF: SQL Server does not count a failed database as a failure of the group")
	}
	for _, replica := range g.Replicas {
		r.judgeJoined(name, g, replica)
	}
	for _, database := range g.Databases {
		r.judgeGroupDatabase(g, database)
	}
}

// judgeJoined reports a replica that the group lists and whose instance does not know the group.
func (r *report) judgeJoined(name string, g Group, replica sqlserver.ReplicaRow) {
	for _, i := range []instance{r.partner, r.third} {
		if _, joined := i.Group(g.Name); i.isKnown() && !joined && strings.EqualFold(i.Name, replica.Server) {
			host := recipe.Host{Server: i.Name, ConfigurationOnly: replica.Mode == sqlserver.ModeConfigurationOnly}
			r.bad(name+" on "+i.Name, recipe.Join(host, g.Name), "%s has not joined the group", i.Name)
		}
	}
}

// judgeGroupDatabase checks the local copy of a database and, on the primary, the secondary's.
func (r *report) judgeGroupDatabase(g Group, database string) {
	name := checkDatabase + " " + database
	// A RESOLVING replica keeps its databases closed, which the check of the group has reported.
	active := g.Role == sqlserver.GroupRolePrimary || g.Role == sqlserver.GroupRoleSecondary
	if !active {
		r.weak(name, recipe.Note("run doctor again when the replica has its role"), "not checked: the replica has no role")
		return
	}
	if d, ok := r.local.Database(database); ok && !r.judgeDatabaseState(d, true, r.primaryOf(g)) {
		return
	}
	before := len(r.checks)
	for _, replica := range g.Replicas {
		if replica.Mode != sqlserver.ModeConfigurationOnly && (replica.Local || g.Role == sqlserver.GroupRolePrimary) {
			r.judgeCopy(name, g, replica, database)
		}
	}
	if len(r.checks) == before {
		r.good(name, "in group %s, SYNCHRONIZED", g.Name)
	}
}

func (r *report) judgeCopy(name string, g Group, replica sqlserver.ReplicaRow, database string) {
	at := slices.IndexFunc(g.Copies, func(c sqlserver.GroupDatabaseRow) bool {
		return c.ReplicaID == replica.ID && strings.EqualFold(c.Database, database)
	})
	holder := r.partner
	if replica.Local {
		holder = r.local
	}
	switch d, restored := holder.Database(database); {
	case !replica.Local && replica.Connected != "CONNECTED":
		r.bad(name, recipe.Note("see the checks of the partner and the endpoints, and the error logs of both instances"),
			"%s is not connected", replica.Server)
	case at < 0 && restored && d.State == sqlserver.DatabaseRestoring:
		r.bad(name, recipe.Run(replica.Server, tsql.JoinDatabase(g.Name, database)), "it is restored on %s, but has not "+
			"joined group %s there", replica.Server, g.Name)
	case at < 0:
		r.bad(name, append(recipe.Note("let automatic seeding copy it; sys.dm_hadr_automatic_seeding shows how that goes"),
			recipe.Run(replica.Server, tsql.GrantCreateAnyDatabase(g.Name))...),
			"it has not joined group %s on %s", g.Name, replica.Server)
	case g.Copies[at].Suspended:
		r.bad(name, append(recipe.Note("find the cause first: after a forced failover, resuming discards the commits that "+
			"only this copy has"), recipe.RunOwn(replica.Server, sqlserver.HadrResume(database))...),
			"it is suspended on %s (%s)", replica.Server, g.Copies[at].SuspendReason)
	case g.Copies[at].State == sqlserver.StateSynchronized:
	case g.Copies[at].State == "NOT SYNCHRONIZING":
		r.bad(name, recipe.Note("see the checks of the partner and the endpoints, and the error logs of both instances"),
			"it is NOT SYNCHRONIZING on %s", replica.Server)
	default:
		r.weak(name, recipe.Note("wait until it is SYNCHRONIZED; there is no automatic failover before"), "it is %s on %s",
			g.Copies[at].State, replica.Server)
	}
}
