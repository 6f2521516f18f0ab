package doctor

import (
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// judgeDatabaseState checks what a database needs in every mode, and reports whether it can be replicated as it is.
// primary is where its options are changed.
func (r *report) judgeDatabaseState(d sqlserver.DatabaseRow, replicated bool, primary string) bool {
	name := checkDatabase + " " + d.Name
	switch d.State {
	case sqlserver.DatabaseOnline, sqlserver.DatabaseRestoring:
	case "OFFLINE":
		r.bad(name, recipe.Run(r.local.Name, tsql.SetOnline(d.Name)), "it is OFFLINE")
		return false
	default:
		r.bad(name, recipe.Note("find the cause in SQL Server's error log; a damaged database must be restored"),
			"it is %s", d.State)
		return false
	}
	for _, w := range sqlserver.DurabilityWarnings([]sqlserver.DatabaseRow{d}) {
		r.warning(name+" durability", w, sqlOn(primary))
	}
	// SQL Server keeps a replicated database in the full recovery model, and a restoring one takes no backup.
	if replicated || d.State != sqlserver.DatabaseOnline {
		return true
	}
	state := r.local.Progress(d.Name)
	switch fix := recipe.PrepareDatabase(r.local.Name, state); {
	case !state.FullRecovery:
		r.bad(name+" recovery", fix, "the recovery model is %s, and replication needs FULL", d.RecoveryModel)
	case r.local.BackedUp == nil:
		r.weak(name+" backup", fix, "it is not known whether it has a full backup")
	case !state.BackedUp:
		r.bad(name+" backup", fix, "it has had no full backup in the full recovery model")
	}
	return true
}

func (r *report) judgeProbes() {
	for _, p := range r.probes {
		name := checkProbe + " in " + p.database
		switch _, exists := r.local.Database(p.database); {
		case !exists && p.on == nil:
			r.bad(name, recipe.Note("correct probe in the configuration, or replicate the database first"),
				"there is no such database")
		case p.on == nil:
			r.weak(name, recipe.Note("run doctor on the primary"), "not checked: the database accepts no writes here")
		case p.isMissing():
			login := p.on.Login
			if p.on.Sysadmin {
				login = ""
			}
			r.bad(name, recipe.Run(p.on.Name, tsql.CreateProbe(p.database, login)...),
				"witness_agent.probe is missing or empty, or %s may not update it", p.on.Login)
		case p.err != nil:
			r.bad(name, recipe.Note("fix that, and run doctor again"), "not checked: %v", p.err)
		default:
			r.good(name, "%s may update witness_agent.probe on %s", p.on.Login, p.on.Name)
		}
	}
}

// judgeOutsiders names what a fence would take down although it does not fail over with the pair.
func (r *report) judgeOutsiders() {
	inside := r.pairDatabases()
	if r.mode == sqlserver.ModeRescue || len(inside) == 0 ||
		(r.mode == sqlserver.ModeAvailability && len(r.pairGroups()) < len(r.config.GroupNames())) {
		return // While a group is missing, it is not known which databases are meant for it.
	}
	const name = "outside the pair"
	const consequence = "a fence closes the port or stops the instance, and these do not fail over"
	var groups, databases []string
	for _, g := range r.local.Groups {
		if !slices.ContainsFunc(r.pairGroups(), func(own Group) bool { return own.Name == g.Name }) {
			groups = append(groups, g.Name)
			inside = append(inside, g.Databases...)
		}
	}
	for _, d := range r.local.Databases {
		if !IsSystemDatabase(d) && !containsName(inside, d.Name) {
			databases = append(databases, d.Name)
		}
	}
	// For a pair of groups, the engine's rules report the other groups.
	if len(groups) > 0 && r.mode == sqlserver.ModeMirroring {
		r.weak(name, recipe.Note("move them to another instance"), "groups %s: %s", strings.Join(groups, ", "), consequence)
	}
	if len(databases) > 0 {
		r.weak(name, r.includeFix(databases), "databases %s: %s", strings.Join(databases, ", "), consequence)
	}
	if len(groups)+len(databases) == 0 {
		r.good(name, "no other database or group is on this instance")
	}
}

// includeFix returns how to make databases fail over with the pair.
func (r *report) includeFix(databases []string) []recipe.Step {
	const move = "move them to another instance, or "
	groups := r.pairGroups()
	switch {
	case r.mode == sqlserver.ModeMirroring:
		return recipe.Note(move + "mirror them and list them under databases on both hosts")
	case r.local.Basic():
		return recipe.Note(move + "append their names to groups on both hosts; witness-agent setup --dry-run " +
			"--partner HOST then prints the T-SQL for their basic groups; restart both agents after you have run it")
	case groups[0].Role != sqlserver.GroupRolePrimary:
		return recipe.Note(move + "to the primary, and add them to the group there")
	}
	fix := recipe.Note(move + "add them to the group:")
	for _, database := range databases {
		fix = slices.Concat(fix, recipe.PrepareDatabase(r.local.Name, r.local.Progress(database)),
			recipe.Run(r.local.Name, tsql.AddDatabase(groups[0].Name, database)))
	}
	return fix
}
