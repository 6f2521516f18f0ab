package doctor

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/mirroring"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// facts are everything that was observed. Each error stands for an observation that could not be made.
type facts struct {
	settings
	host hostFacts

	local instance
	// partner and third, the configuration-only replica, have no address if none is known.
	partner, third instance
	// partnerReported means that the partner's agent has described its instance, certificate included.
	partnerReported bool
	// listenErr is the result of a login through the listen address, where that is not the agent's own route.
	listenErr error
	// listeners are the sockets on which the local instance accepts clients.
	listeners    []netip.AddrPort
	listenersErr error

	// groupProblems are the findings of the availability group engine.
	groupProblems    []engine.Warning
	groupProblemsErr error
	// unreachable has an entry for each endpoint URL that was dialed: nil if it accepted a connection.
	unreachable map[string]error
	probes      []probe
}

type hostFacts struct {
	passwordFileOpen bool
	kernel           string // release; empty except on Linux
	installed        *service.Installed
	installedErr     error
	service          serviceFacts
}

type serviceFacts struct {
	err      error
	running  bool
	pid      int
	starters []engine.Warning
}

// instance is what one instance showed to the agent's login.
type instance struct {
	address string
	err     error // of the login; nothing else is known then
	Server
	// stateErr is why the State, which is empty then, could not be read.
	stateErr error
	State
}

// probe is the state of the probe table of one database, read where that database accepts writes.
type probe struct {
	database string
	on       *instance // nil if no reachable instance has the database open
	rows     int
	err      error
}

// SQL Server's errors for a probe table that is missing or inaccessible to the login.
const (
	errInvalidObject    = 208
	errPermissionDenied = 229
	errNoDatabaseUser   = 916
)

func (p probe) isMissing() bool {
	return p.on != nil && ((p.err == nil && p.rows == 0) ||
		slices.Contains([]int32{errInvalidObject, errPermissionDenied, errNoDatabaseUser}, sqlserver.NumberOf(p.err)))
}

func (i instance) isReachable() bool { return i.address != "" && i.err == nil }

// isKnown reports whether the instance's state was read in full.
func (i instance) isKnown() bool { return i.isReachable() && i.stateErr == nil }

// label names the instance in a remedy.
func (i instance) label() string { return cmp.Or(i.Name, i.address) }

// missingGrants returns the statements that give the login what it lacks.
func (f *facts) missingGrants(i instance) []tsql.Statement {
	if i.Sysadmin {
		return nil
	}
	return recipe.Grants(f.mode, i.Login, i.Permissions)
}

// pairGroups returns the configured groups that the local instance knows.
func (f *facts) pairGroups() []Group {
	var groups []Group
	for _, name := range f.config.GroupNames() {
		if g, ok := f.local.Group(name); ok && f.mode == sqlserver.ModeAvailability {
			groups = append(groups, g)
		}
	}
	return groups
}

// pairSessions returns the local mirroring sessions that belong to the pair.
func (f *facts) pairSessions() []sqlserver.MirroringRow {
	if f.mode == sqlserver.ModeAvailability {
		return nil
	}
	return f.config.Unit(f.local.Sessions)
}

// pairDatabases returns the names of the databases that fail over together.
func (f *facts) pairDatabases() []string {
	names := slices.Clone(f.config.Databases)
	if len(names) == 0 {
		for _, s := range f.pairSessions() {
			names = append(names, s.Database)
		}
	}
	for _, g := range f.pairGroups() {
		names = append(names, g.Databases...)
	}
	return names
}

// peer is another instance that this one replicates with.
type peer struct {
	server, url       string
	configurationOnly bool
}

func (f *facts) peers() []peer {
	var peers []peer
	add := func(p peer) {
		if !slices.ContainsFunc(peers, func(o peer) bool { return sqlserver.SamePartnerAddress(o.url, p.url) }) {
			peers = append(peers, p)
		}
	}
	for _, s := range f.pairSessions() {
		add(peer{server: s.PartnerName, url: s.Partner})
	}
	for _, g := range f.pairGroups() {
		for _, r := range g.Replicas {
			if !r.Local && !strings.EqualFold(r.Server, f.local.Name) {
				add(peer{server: r.Server, url: r.Endpoint, configurationOnly: r.Mode == sqlserver.ModeConfigurationOnly})
			}
		}
	}
	return peers
}

// witnessURLs returns the URLs of SQL Server's own witness and of its spares.
func (f *facts) witnessURLs() []string {
	urls := append([]string{f.config.Rescue.Witness}, f.config.Rescue.Spares...)
	for _, s := range f.pairSessions() {
		urls = append(urls, s.Witness)
	}
	return slices.DeleteFunc(urls, func(url string) bool { return url == "" || f.mode != sqlserver.ModeRescue })
}

type sessionProblem struct {
	engine.Warning
	session sqlserver.MirroringRow
}

// sessionProblems applies the mirroring engine's rules to each session of the pair.
func (f *facts) sessionProblems() []sessionProblem {
	if f.mode != sqlserver.ModeMirroring {
		return nil
	}
	var list []sessionProblem
	for _, s := range f.pairSessions() {
		for _, w := range mirroring.Problems(f.config, []sqlserver.MirroringRow{s}, f.lease) {
			list = append(list, sessionProblem{w, s})
		}
	}
	return list
}

// findByName returns the element with a name. Names compare without regard to case, as SQL Server's do by default.
func findByName[T any](list []T, name string, nameOf func(T) string) (T, bool) {
	for _, one := range list {
		if strings.EqualFold(nameOf(one), name) {
			return one, true
		}
	}
	var none T
	return none, false
}

func containsName(names []string, name string) bool {
	return slices.ContainsFunc(names, func(one string) bool { return strings.EqualFold(one, name) })
}
