package doctor

import (
	"cmp"
	"net"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// setupFix returns the remedy where several hosts must be prepared together.
func setupFix() []recipe.Step {
	return recipe.Note("on the primary, witness-agent setup --dry-run --partner HOST --database NAME prints the " +
		"complete T-SQL; see also docs/guides/sql-server-setup.md")
}

func (r *report) judgeEndpoint(name string, i instance) {
	e := i.Endpoint
	third := i.address == r.third.address
	switch {
	case e == nil:
		r.bad(name, r.createEndpointFix(i, third), "%s has no database mirroring endpoint", i.label())
		return
	case e.State != sqlserver.EndpointStarted:
		r.bad(name, recipe.RunOwn(i.label(), sqlserver.EndpointStart(e.Name)), "%s is %s", e.Name, e.State)
	case e.Role == string(tsql.RoleWitness) && !third:
		r.bad(name, recipe.Run(i.label(), tsql.SetEndpointRole(e.Name, tsql.RoleAll)),
			"%s has the role WITNESS, so it cannot carry data", e.Name)
	default:
		r.good(name, "%s is started on port %d (role %s, %s)", e.Name, e.Port, e.Role, e.Authentication)
	}
	r.judgeConnect(name+" CONNECT", i)
}

// createEndpointFix returns the steps that give an instance its endpoint and exchange certificates with the others.
func (r *report) createEndpointFix(i instance, third bool) []recipe.Step {
	var others []recipe.Host
	for _, o := range []instance{r.local, r.partner, r.third} {
		if o.isKnown() && o.Name != i.Name {
			others = append(others, recipe.Host{
				Server: o.Name, Port: recipe.EndpointPort, ConfigurationOnly: o.address == r.third.address,
			})
			if o.Endpoint != nil {
				// Its certificate, or its Windows account, is not one that the recipe knows.
				return recipe.Note("create it with the authentication of " + o.Name + "'s endpoint (" +
					o.Endpoint.Authentication + "); docs/guides/sql-server-setup.md has the statements")
			}
		}
	}
	if len(others) == 0 {
		return setupFix()
	}
	if i.address != r.local.address && r.local.isKnown() {
		return recipe.Note("the remedy for this instance's endpoint creates that one too")
	}
	self := recipe.Host{Server: i.Name, Port: recipe.EndpointPort, ConfigurationOnly: third}
	return recipe.Layout{Hosts: append([]recipe.Host{self}, others...)}.CreateEndpoints()
}

// judgeConnect checks who may connect to an endpoint. A connection that exists proves nothing: it outlives the grant,
// and the partners find out at the next restart. Changing the endpoint's owner drops every grant.
func (r *report) judgeConnect(name string, i instance) {
	e := i.Endpoint
	// The recipe's logins are named after their peers. Any other login may or may not be a peer's.
	var lacking, absent []string
	byRecipe := false
	for _, server := range r.serverNames() {
		login := recipe.PeerLogin(server)
		switch _, exists := i.Logins[login]; {
		case server == "" || strings.EqualFold(server, i.Name):
		case !exists:
			absent = append(absent, login)
		case !containsName(e.Granted, login) && !strings.EqualFold(login, e.Owner):
			lacking = append(lacking, login)
			fallthrough
		default:
			byRecipe = true
		}
	}
	if containsName(e.Denied, "public") { // any other DENY may be deliberate
		lacking = append(lacking, "public")
	}
	lacking = slices.Compact(slices.Sorted(slices.Values(lacking)))
	absent = slices.Compact(slices.Sorted(slices.Values(absent)))
	var fix []recipe.Step
	for _, login := range lacking {
		fix = append(fix, recipe.Run(i.label(), tsql.GrantConnect(e.Name, login))...)
	}
	owner := cmp.Or(e.Owner, "a login that no longer exists")
	switch {
	case len(lacking) > 0:
		r.bad(name, fix, "%s may not connect to %s", strings.Join(lacking, ", "), e.Name)
	case byRecipe && len(absent) > 0:
		r.weak(name, recipe.Note("create it with that instance's certificate, as in docs/guides/sql-server-setup.md"),
			"there is no login %s, so that instance may not be able to connect to %s", strings.Join(absent, ", "), e.Name)
	case len(e.Denied) > 0:
		r.weak(name, recipe.Note("check that no other instance logs in as one of them"),
			"%s may not connect to %s", strings.Join(e.Denied, ", "), e.Name)
	case len(e.Granted) == 0:
		r.weak(name, recipe.Run(i.label(), tsql.GrantConnect(e.Name, "<the other instance's login>")),
			"only %s, the owner of %s, and members of sysadmin may connect; changing the owner drops all grants", owner, e.Name)
	default:
		r.good(name, "granted to %s; the owner is %s", strings.Join(e.Granted, ", "), owner)
	}
}

// serverNames returns the names of all instances that are known to take part.
func (r *report) serverNames() []string {
	names := []string{r.local.Name, r.partner.Name, r.third.Name}
	for _, p := range r.peers() {
		names = append(names, p.server)
	}
	return names
}

// judgePeers checks that the other instances' endpoints can be reached from this host.
func (r *report) judgePeers() {
	for _, p := range r.peers() {
		name := checkEndpoint + " of " + cmp.Or(p.server, p.url)
		if err := r.unreachable[p.url]; err != nil {
			r.bad(name, r.openPortFix(cmp.Or(p.server, p.url), p.url), "%s cannot be reached: %v", p.url, err)
		} else {
			r.good(name, "%s accepts connections from this host", p.url)
		}
	}
}

func (r *report) openPortFix(server, url string) []recipe.Step {
	fix := recipe.Note("start that instance and its endpoint, check that the name resolves, and open the port")
	address, _ := sqlserver.DialAddress(url) // a malformed URL has no port to open
	_, port, err := net.SplitHostPort(address)
	switch {
	case err != nil:
		return recipe.Note("correct the endpoint's URL: TCP://host:port")
	case r.local.Windows:
		return append(fix, recipe.Shell(server, true, "New-NetFirewallRule -DisplayName 'SQL Server mirroring' "+
			"-Direction Inbound -Protocol TCP -LocalPort "+port+" -Action Allow")...)
	}
	return append(fix, recipe.Note("with ufw: ufw allow "+port+"/tcp; with firewalld: firewall-cmd --permanent "+
		"--add-port="+port+"/tcp && firewall-cmd --reload")...)
}
