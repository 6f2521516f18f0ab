package doctor

import (
	"cmp"
	"net"
	"slices"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// principalOf names the instance on which a session's settings are changed.
func (r *report) principalOf(s sqlserver.MirroringRow) string {
	if s.Role == sqlserver.RolePrincipal {
		return r.local.Name
	}
	return cmp.Or(s.PartnerName, "the principal")
}

func (r *report) judgeSessions() {
	databases := r.pairDatabases()
	if len(databases) == 0 && !r.hidesMirrors() {
		r.bad(checkMirroring, setupFix(), "no database is mirrored, and databases names none")
	}
	for _, database := range databases {
		r.judgeMirroredDatabase(database)
	}
	sessions := r.pairSessions()
	if r.mode == sqlserver.ModeRescue {
		r.judgeRescue(sessions)
		return
	}
	problems := r.sessionProblems()
	for _, p := range problems {
		r.warning(checkMirroring+" of "+p.session.Database, p.Warning, sqlOn(r.principalOf(p.session)))
	}
	if len(sessions) > 0 && len(problems) == 0 {
		r.good(checkMirroring, "SAFETY FULL, no witness, and PARTNER TIMEOUT suits a lease of %v", r.lease)
	}
	r.judgeRoles(sessions)
}

// judgeRoles checks that the databases have one principal.
func (r *report) judgeRoles(sessions []sqlserver.MirroringRow) {
	var fix []recipe.Step
	for _, s := range sessions {
		if s.Role != sessions[0].Role {
			fix = append(fix, recipe.RunOwn(r.principalOf(s), sqlserver.PartnerFailover(s.Database))...)
		}
	}
	if len(fix) > 0 {
		fix = append(recipe.Note("in a pair the agents repair this; otherwise, move the others to "+
			r.principalOf(sessions[0])+":"), fix...)
		r.bad(checkMirroring+" roles", fix, "some databases are principal here and others are mirror")
	}
}

// hidesMirrors reports whether the instance may have mirror databases whose sessions the login cannot see.
func (r *report) hidesMirrors() bool {
	return !r.local.Sysadmin && slices.ContainsFunc(r.local.Databases, func(d sqlserver.DatabaseRow) bool {
		return d.State == sqlserver.DatabaseRestoring
	})
}

func (r *report) judgeMirroredDatabase(database string) {
	name := checkDatabase + " " + database
	d, exists := r.local.Database(database)
	s, mirrored := r.local.Session(database)
	switch {
	case !exists && r.partner.isKnown() && r.partner.Writable(database):
		r.bad(name, r.mirrorFix(database, r.partner, r.local), "it exists only on %s", r.partner.Name)
		return
	case !exists:
		r.bad(name, append(recipe.Note("correct databases in the configuration, or mirror it to this host"), setupFix()...),
			"there is no such database")
		return
	}
	primary := r.local.Name
	if mirrored {
		primary = r.principalOf(s)
	}
	if !r.judgeDatabaseState(d, mirrored, primary) {
		return
	}
	switch {
	case !mirrored && d.State == sqlserver.DatabaseRestoring && !r.local.Sysadmin:
		r.weak(name, recipe.Note("run doctor on the principal"), "not checked: only sysadmin sees the session of a mirror")
	case !mirrored && d.State == sqlserver.DatabaseRestoring:
		r.bad(name, r.mirrorFix(database, r.partner, r.local), "it is restored, but not mirrored")
	case !mirrored:
		r.bad(name, r.mirrorFix(database, r.local, r.partner), "it is not mirrored")
	case s.State == sqlserver.StateSynchronized:
		r.good(name, "%s, SYNCHRONIZED", s.Role)
	case s.State == sqlserver.StateSuspended:
		r.bad(name, append(recipe.Note("find the cause in the error log first: after forced service, resuming discards the "+
			"commits that only the former principal has"), recipe.RunOwn(primary, sqlserver.PartnerResume(d.Name))...),
			"mirroring is SUSPENDED")
	case s.State == sqlserver.StateDisconnected:
		r.bad(name, recipe.Note("see the checks of the endpoints, and the error logs of both instances"),
			"%s, DISCONNECTED from %s", s.Role, s.Partner)
	default:
		r.weak(name, recipe.Note("wait until it is SYNCHRONIZED; there is no automatic failover before"), "%s, %s", s.Role,
			s.State)
	}
}

// mirrorFix returns the steps that start a session between two instances that have endpoints.
func (r *report) mirrorFix(database string, principal, mirror instance) []recipe.Step {
	var hosts []recipe.Host
	for _, i := range []instance{principal, mirror} {
		address := i.address
		if address == r.local.address {
			address = r.config.Address()
		}
		host, _, err := net.SplitHostPort(address)
		if err != nil || !i.isKnown() || i.Endpoint == nil || principal.Name == mirror.Name {
			return setupFix()
		}
		hosts = append(hosts, recipe.Host{Server: i.Name, Host: host, Port: i.Endpoint.Port})
	}
	if d, ok := mirror.Database(database); ok && d.State == sqlserver.DatabaseRestoring {
		return slices.Concat(recipe.Note("restore every later log backup WITH NORECOVERY first"),
			recipe.Run(mirror.Name, tsql.SetPartner(database, hosts[0].URL())),
			recipe.Run(principal.Name, tsql.SetPartner(database, hosts[1].URL())))
	} else if ok {
		return recipe.Note("both instances have a database of this name: rename or drop the one that is not in use")
	}
	return recipe.Layout{Hosts: hosts, HasEndpoints: true}.CreateSessions([]recipe.Database{principal.Progress(database)})
}

// judgeRescue checks SQL Server's own witness and its spares.
func (r *report) judgeRescue(sessions []sqlserver.MirroringRow) {
	if len(sessions) == 0 && r.hidesMirrors() {
		r.weak(checkWitness, recipe.Note("run doctor on the principal"),
			"not checked: only sysadmin sees the sessions of a mirror")
	}
	replacement := "TCP://<witness>:5022"
	for _, url := range slices.Backward(r.witnessURLs()) {
		if r.unreachable[url] == nil {
			replacement = url
		}
	}
	for _, s := range sessions {
		name := checkWitness + " of " + s.Database
		principal := r.principalOf(s)
		switch {
		case s.Safety != sqlserver.SafetyIsFull:
			r.bad(name, recipe.RunOwn(principal, sqlserver.SafetyFull(s.Database)),
				"SAFETY is %s: there is no automatic failover, and the agent leaves the session alone", s.Safety)
		case s.Witness == "":
			r.bad(name, recipe.RunOwn(principal, sqlserver.WitnessSet(s.Database, replacement)),
				"the session has no witness, so there is no automatic failover")
		case s.WitnessState != sqlserver.WitnessConnected:
			r.bad(name, r.openPortFix("the witness", s.Witness), "%s is %s", s.Witness, s.WitnessState)
		default:
			r.good(name, "%s is CONNECTED", s.Witness)
		}
	}
	if len(r.config.Rescue.Spares) == 0 {
		r.weak("spare witness", recipe.Note(`list one under rescue.spares, as "TCP://host:port"`),
			"there is none: the agent removes a failed witness, and automatic failover is off until that returns")
	}
	for _, url := range r.config.Rescue.Spares {
		if err := r.unreachable[url]; err != nil {
			r.bad("spare witness", r.openPortFix("the spare", url), "%s cannot be reached: %v", url, err)
		} else {
			r.good("spare witness", "%s accepts connections from this host", url)
		}
	}
}
