package doctor

import (
	"cmp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// The first words of the names of checks that depend on replication or on another host.
const (
	checkHADR      = "HADR"
	checkEndpoint  = "endpoint"
	checkGroup     = "group"
	checkDatabase  = "database"
	checkMirroring = "mirroring"
	checkProbe     = "probe"
	checkWitness   = "witness"
	checkPartner   = "partner"
	checkThird     = "configuration-only replica"
)

// NeedsReplication reports whether a check cannot pass before the group or the mirroring sessions exist.
func NeedsReplication(check string) bool {
	return IsRemote(check) || slices.ContainsFunc([]string{
		checkHADR, checkEndpoint, checkGroup, checkDatabase, checkMirroring, checkProbe, checkWitness,
	}, func(word string) bool { return strings.HasPrefix(check, word) })
}

// IsRemote reports whether a check is about the partner or the configuration-only replica.
func IsRemote(check string) bool {
	return strings.HasPrefix(check, checkPartner) || strings.HasPrefix(check, checkThird)
}

// report collects the checks of one set of facts.
type report struct {
	facts
	checks engine.Findings
}

func (r *report) good(name, format string, args ...any) { r.checks.Good(name, format, args...) }

func (r *report) weak(name string, fix []recipe.Step, format string, args ...any) {
	r.checks.Weak(name, recipe.Lines(fix), format, args...)
}

func (r *report) bad(name string, fix []recipe.Step, format string, args ...any) {
	r.checks.Bad(name, recipe.Lines(fix), format, args...)
}

// warning reports a finding of an engine; run turns its command into steps.
func (r *report) warning(name string, w engine.Warning, run func(command string) []recipe.Step) {
	var fix []recipe.Step
	if w.Remedy != "" {
		fix = recipe.Note(w.Remedy)
	}
	if w.Command != "" {
		fix = append(fix, run(w.Command)...)
	}
	if w.NotReady || w.Severity == engine.SeverityCritical {
		r.bad(name, fix, "%s", w.Text)
	} else {
		r.weak(name, fix, "%s", w.Text)
	}
}

// sqlOn returns the function that makes a warning's command a statement for an instance.
func sqlOn(server string) func(string) []recipe.Step {
	return func(command string) []recipe.Step { return recipe.Run(server, tsql.Statement{Text: command}) }
}

// evaluateFacts turns facts into checks.
func evaluateFacts(f facts) []engine.Check {
	r := &report{facts: f}
	r.judgeLogin()
	if f.local.isReachable() {
		r.judgeVersion()
		r.judgeInstance("", f.local)
	}
	if f.local.isKnown() {
		if f.mode == sqlserver.ModeAvailability {
			r.judgeGroups()
		} else {
			r.judgeSessions()
		}
		r.judgePeers()
		r.judgeProbes()
		r.judgeOutsiders()
	}
	r.judgePartner()
	r.judgeThird()
	r.judgeHost()
	return r.checks
}

func (r *report) judgeLogin() {
	const name = "login"
	i := r.local
	switch {
	case i.err == nil && i.Name == "":
		r.bad(name, recipe.Note("set it with sp_addserver '<host name>', local, and restart the instance"),
			"%s has no name (@@SERVERNAME is NULL), so it cannot be named as a replica", i.address)
	case i.err == nil && r.config.User == "" && !strings.EqualFold(i.Login, localSystem):
		r.weak(name, recipe.Note("if the agent's service runs as another account, witnessctl pair show reports on that one"),
			"%s accepts %s, the account that runs doctor; the agent logs in as its service's account", i.Name, i.Login)
	case i.err == nil:
		r.good(name, "%s at %s accepts %s (encrypt: %s)", i.Name, i.address, i.Login, r.config.Encrypt)
	case sqlserver.Refusal(i.err) != "":
		r.bad(name, r.loginFix(i, "witness-agent setup --login-only"), "%v; nothing else in SQL Server was checked", i.err)
	default:
		r.bad(name, r.startFix(), "%v; nothing else in SQL Server was checked", i.err)
	}
}

// localSystem is the login of a Windows service that runs as LocalSystem, as the agent does by default.
const localSystem = `NT AUTHORITY\SYSTEM`

// errLoginDisabled is SQL Server's error for a disabled login.
const errLoginDisabled = 18470

// loginFix returns the remedy for a refused login. setup is the command that creates the login on that instance.
func (r *report) loginFix(i instance, setup string) []recipe.Step {
	switch number := sqlserver.NumberOf(i.err); {
	case number == errLoginDisabled && r.config.User != "":
		return recipe.Run(i.label(), tsql.EnableLogin(r.config.User))
	case number == 0:
		return recipe.Note("correct the file or the TLS setting that the message names")
	case r.config.User == "":
		return recipe.Note("create a login for the agent's Windows account: " + setup + ` --windows-login DOMAIN\NAME`)
	}
	return recipe.Note("copy the right password file, or create the login (add --reset-password if it exists): " + setup)
}

func (r *report) remoteLoginFix(i instance) []recipe.Step {
	if sqlserver.Refusal(i.err) == "" {
		return recipe.Note("start that instance, check the address, and open its port in the firewall")
	}
	setup := "on that host, run witness-agent setup --login-only --engine " + EngineName(r.mode)
	if r.config.PasswordFile != "" {
		setup = "copy " + r.config.PasswordFile + " to the same place " + strings.Replace(setup, ", run", ", then run", 1)
	}
	return r.loginFix(i, setup)
}

// EngineName returns a mode's name in the configuration.
func EngineName(mode sqlserver.Mode) string {
	return map[sqlserver.Mode]string{
		sqlserver.ModeAvailability: "sqlserver-ag", sqlserver.ModeMirroring: "sqlserver-mirroring",
		sqlserver.ModeRescue: "sqlserver-rescue",
	}[mode]
}

func (r *report) judgeVersion() {
	const name = "version"
	i := r.local
	switch err := i.Unsuitable(r.mode); {
	case err != nil:
		r.bad(name, recipe.Note("use Standard or Enterprise edition, 2017 or later for a group and 2012 or later for "+
			"mirroring"), "%v", err)
	case r.mode == sqlserver.ModeAvailability && r.config.WriteLease > 0 && i.Major() < tsql.Version2019:
		r.bad(name, recipe.Note("set write_lease: 0s, or upgrade"), "write_lease needs SQL Server 2019, and this is %s",
			i.Version)
	case r.mode == sqlserver.ModeAvailability && i.Basic():
		r.good(name, "%s, %s: each database has a basic group of its own, listed under groups", i.Version, i.Edition)
	default:
		r.good(name, "%s, %s", i.Version, i.Edition)
	}
	for _, w := range sqlserver.EditionWarnings(i.product()) {
		if !w.NotReady { // Unsuitable has reported the others.
			r.warning("edition", w, sqlOn(i.Name))
		}
	}
	if r.mode != sqlserver.ModeAvailability && !i.Windows {
		r.weak("platform", recipe.Note("use an availability group (engine sqlserver-ag)"),
			"Microsoft does not support database mirroring on Linux")
	}
}

// judgeInstance runs the checks that every instance must pass. prefix starts their names.
func (r *report) judgeInstance(prefix string, i instance) {
	switch grants := r.missingGrants(i); {
	case len(grants) > 0:
		r.bad(prefix+"permissions", recipe.Run(i.label(), grants...), "%s lacks permissions that %s needs on %s", i.Login,
			EngineName(r.mode), i.label())
	case i.Sysadmin:
		r.good(prefix+"permissions", "%s is a member of sysadmin", i.Login)
	default:
		r.good(prefix+"permissions", "%s has what %s needs", i.Login, EngineName(r.mode))
	}
	switch {
	case r.mode != sqlserver.ModeAvailability:
	case i.HADR:
		r.good(prefix+checkHADR, "availability groups are enabled")
	default:
		r.bad(prefix+checkHADR, recipe.EnableHADR(i.label(), i.Windows), "availability groups are not enabled on %s; "+
			"enabling them restarts the instance", i.label())
	}
	if i.stateErr != nil {
		r.bad(prefix+"state", recipe.Note("fix that, and run doctor again"),
			"the endpoint and the databases of %s were not checked: %v", i.label(), i.stateErr)
		return
	}
	r.judgeEndpoint(prefix+checkEndpoint, i)
}

func (r *report) judgePartner() {
	i := r.partner
	switch {
	case i.address == "":
		r.weak(checkPartner, recipe.Note("run witness-agent doctor --partner HOST:PORT"),
			"not checked: the instance is in no pair yet, so the partner's address is not known")
	case r.exclusiveGate && r.gateHidesPartner():
		r.weak(checkPartner, recipe.Note("run doctor on the partner too"),
			"not checked: %s is a gate, which leads only to the primary of a running pair", i.address)
	case r.awaitsPartnerCertificate():
		r.weak(checkPartner, recipe.Note("run doctor again when the pair exists and both agents run: they then tell each "+
			"other their instances' certificates"), "not checked: %v", i.err)
	case i.err != nil:
		r.bad(checkPartner, r.remoteLoginFix(i), "%v", i.err)
	case r.local.isReachable() && strings.EqualFold(i.Name, r.local.Name):
		r.bad(checkPartner, recipe.Note("name the other host, or give the two instances different names"),
			"%s is called %s, as this instance is", i.address, i.Name)
	default:
		r.judgePartnerInstance()
	}
}

// gateHidesPartner reports whether the partner's gate led nowhere, or back to this instance, whose certificate is not
// the one that is expected of the partner.
func (r *report) gateHidesPartner() bool {
	if r.partner.err != nil {
		return sqlserver.NumberOf(r.partner.err) == 0
	}
	return strings.EqualFold(r.partner.Name, r.local.Name)
}

// awaitsPartnerCertificate reports whether the login to the partner failed before SQL Server saw it, while the only way
// to verify its certificate is a report from its agent, which has not come yet.
func (r *report) awaitsPartnerCertificate() bool {
	keys := r.config.Partner
	err := r.partner.err
	configured := keys.Certificate != "" || keys.ServerName != "" || len(keys.Fingerprints) > 0 ||
		keys.TrustServerCertificate
	return !configured && !r.partnerReported && sqlserver.Refusal(err) != "" && sqlserver.NumberOf(err) == 0
}

func (r *report) judgePartnerInstance() {
	i := r.partner
	var expected []string
	for _, p := range r.peers() {
		if !p.configurationOnly && p.server != "" {
			expected = append(expected, p.server)
		}
	}
	if len(expected) > 0 && !containsName(expected, i.Name) {
		r.bad(checkPartner, recipe.Note("correct --partner, or advertise in the partner's configuration"),
			"%s is %s, but this instance replicates with %s", i.address, i.Name, strings.Join(expected, ", "))
		return
	}
	r.good(checkPartner, "%s at %s accepts %s", i.Name, i.address, i.Login)
	r.judgePartnerVersion()
	r.judgeInstance(checkPartner+" ", i)
	r.judgeSID()
}

func (r *report) judgePartnerVersion() {
	const name = checkPartner + " version"
	primary := r.local
	mirror := r.partner
	if slices.ContainsFunc(r.pairDatabases(), r.partner.Writable) {
		primary, mirror = mirror, primary
	}
	differences := sqlserver.CompareEditions(primary.product(), mirror.product())
	switch err := r.partner.Unsuitable(r.mode); {
	case err != nil:
		r.bad(name, recipe.Note("install the same version and edition on both hosts"), "%s: %v", r.partner.Name, err)
	case !r.local.isReachable():
		r.weak(name, recipe.Note("fix the login first"), "not compared: this instance's version is not known")
	case len(differences) > 0:
		for _, w := range differences {
			r.warning(name, w, sqlOn(mirror.Name))
		}
	case r.partner.Version != r.local.Version:
		r.weak(name, recipe.Note("install the same update on both hosts"), "%s has %s, and this instance %s",
			r.partner.Name, r.partner.Version, r.local.Version)
	default:
		r.good(name, "the same as here")
	}
}

// judgeSID checks that the probe's database user maps to the agent's login on both instances.
func (r *report) judgeSID() {
	if len(r.config.Probe) == 0 || r.config.User == "" || !r.local.isKnown() || !r.partner.isKnown() ||
		(r.local.Sysadmin && r.partner.Sysadmin) {
		return
	}
	const name = checkPartner + " SID"
	login := strings.ToLower(r.config.User)
	here := r.local.Logins[login]
	there := r.partner.Logins[login]
	if here != "" && here == there {
		r.good(name, "%s has the same SID on both instances", r.config.User)
		return
	}
	// The databases' users have the primary's SID, so the other instance is the one to change.
	keep := r.local
	change := r.partner
	if r.partner.Writable(r.config.Probe[0]) {
		keep, change = change, keep
	}
	sid, _ := tsql.Bytes(keep.Logins[login]) // without a SID the statement still creates the login
	create := recipe.WithPlaceholder(tsql.CreateLogin(r.config.User, recipe.Password, sid))
	fix := slices.Concat(recipe.Note("stop the agent of "+change.Name+", and use the password of its password file"),
		recipe.Run(change.Name, tsql.DropLogin(r.config.User), create),
		recipe.Run(change.Name, recipe.Grants(r.mode, r.config.User, nil)...))
	r.bad(name, fix, "%s has SID %s here and %s on %s: the probe would fail after a failover", r.config.User,
		cmp.Or(here, "unknown"), cmp.Or(there, "unknown"), r.partner.Name)
}

// judgeThird checks the configuration-only instance. Whether the groups have one is the engine's finding.
func (r *report) judgeThird() {
	i := r.third
	switch {
	case r.mode != sqlserver.ModeAvailability || i.address == "":
	case i.err != nil:
		fix := r.remoteLoginFix(i)
		if r.config.ConfigurationReplica == "" {
			fix = append(fix, recipe.Note("if it accepts clients at another address, set configuration_replica")...)
		}
		r.bad(checkThird, fix, "%v; the agent does not fail over without it", i.err)
	case i.Major() < tsql.Version2017:
		r.bad(checkThird, recipe.Note("install SQL Server 2017 CU1 or later there; Express edition is enough"),
			"%s has version %s", i.label(), i.Version)
	default:
		r.good(checkThird, "%s at %s (%s, %s) accepts %s", i.Name, i.address, i.Version, i.Edition, i.Login)
		r.judgeInstance(checkThird+" ", i)
	}
}
