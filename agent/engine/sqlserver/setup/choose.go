package setup

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/doctor"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// survey is the observed state of the instance. Its methods are pure decisions.
type survey struct {
	doctor.Server
	doctor.State
	// leased means that a group of the instance shows a write lease.
	leased bool
}

// chooseMode selects the engine from what the instance replicates already.
func (s survey) chooseMode(o Options) (sqlserver.Mode, error) {
	sessions := sqlserver.Config{Databases: o.Databases}.Unit(s.Sessions)
	switch {
	case o.Mode != 0:
		return o.Mode, nil
	case len(o.Groups) > 0, o.ConfigurationReplica != "":
		return sqlserver.ModeAvailability, nil
	case len(s.Groups) > 0 && len(sessions) > 0:
		return 0, usagef("%s has both availability groups and mirrored databases: choose with --engine", s.Name)
	case slices.ContainsFunc(sessions, func(r sqlserver.MirroringRow) bool { return r.Witness != "" }):
		return sqlserver.ModeRescue, nil
	case len(sessions) > 0, s.Major() < tsql.Version2017:
		return sqlserver.ModeMirroring, nil
	}
	return sqlserver.ModeAvailability, nil
}

// unreplicatedDatabases returns the databases for a new group or new sessions: those asked for, or all that are in
// neither.
func (s survey) unreplicatedDatabases(asked []string) []string {
	names := slices.Clone(asked)
	for _, d := range s.Databases {
		if len(asked) == 0 && !doctor.IsSystemDatabase(d) && d.State == sqlserver.DatabaseOnline {
			names = append(names, d.Name)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool {
		_, mirrored := s.Session(name)
		return mirrored || slices.ContainsFunc(s.Groups, func(g doctor.Group) bool {
			return slices.ContainsFunc(g.Databases, func(member string) bool { return strings.EqualFold(member, name) })
		})
	})
}

// chooseMembers completes a new configuration with the groups or databases that fail over together.
func (s survey) chooseMembers(c *sqlserver.Config, mode sqlserver.Mode, o Options) error {
	if mode != sqlserver.ModeAvailability {
		c.Databases = o.Databases
		if len(c.Databases) == 0 {
			for _, session := range c.Unit(s.Sessions) {
				c.Databases = append(c.Databases, session.Database)
			}
		}
		if len(c.Databases) == 0 && !o.Second {
			c.Databases = s.unreplicatedDatabases(nil)
		}
		if len(c.Databases) == 0 {
			return errNoDatabase(o)
		}
		return nil
	}
	groups, err := s.chooseGroups(o)
	if err != nil {
		return err
	}
	if o.ReplicaCertificate == "" && !o.TrustServerCertificate {
		return usagef("the agent logs in to the group's configuration-only instance before each failover, and cannot " +
			"verify the certificate that SQL Server generates. Install one there and pass --replica-certificate FILE, " +
			"or pass --trust-server-certificate to encrypt without verifying")
	}
	c.Groups = groups
	if len(groups) == 1 {
		c.Group = groups[0]
		c.Groups = nil
	}
	switch _, exists := s.Group(groups[0]); {
	case o.WriteLease != nil && *o.WriteLease > 0 && s.Major() < tsql.Version2019:
		return usagef("--write-lease needs SQL Server 2019, and %s has version %s", s.Name, s.Version)
	case o.WriteLease != nil:
		c.WriteLease = *o.WriteLease
	case exists && s.leased, !exists && s.Major() >= tsql.Version2019:
		c.WriteLease = defaultWriteLease
	}
	return nil
}

func errNoDatabase(o Options) error {
	if o.Second {
		return usagef("nothing is replicated to this instance yet: run the command that setup printed on the first host")
	}
	return usagef("this instance has no database to replicate: create or restore one first, or pass --mirror if the " +
		"partner has the data")
}

func (s survey) chooseGroups(o Options) ([]string, error) {
	groups := o.Groups
	if len(groups) == 0 {
		for _, g := range s.Groups {
			groups = append(groups, g.Name)
		}
		slices.Sort(groups) // The first identifies the pair, so both hosts must have the same order.
	}
	for _, name := range groups {
		if g, ok := s.Group(name); ok && g.ClusterType != sqlserver.ClusterExternal {
			return nil, fmt.Errorf("group %s has CLUSTER_TYPE = %s, and the agent manages only EXTERNAL ones: create it "+
				"again with that type, or choose other groups with --group", g.Name, g.ClusterType)
		}
	}
	switch databases := s.unreplicatedDatabases(o.Databases); {
	case len(groups) > 0:
		return groups, nil
	case len(databases) == 0, o.Second && len(o.Databases) == 0:
		return nil, errNoDatabase(o)
	case s.Basic():
		return slices.Sorted(slices.Values(databases)), nil // one group for each database, named after it
	}
	return []string{defaultGroup}, nil
}

// missingObjects returns the configured groups, or databases to be mirrored, that the instance does not replicate yet.
func (s survey) missingObjects(c sqlserver.Config, mode sqlserver.Mode) []string {
	if mode == sqlserver.ModeAvailability {
		return slices.DeleteFunc(c.GroupNames(), func(name string) bool {
			_, exists := s.Group(name)
			return exists
		})
	}
	if len(c.Databases) == 0 && len(c.Unit(s.Sessions)) > 0 {
		return nil
	}
	return slices.DeleteFunc(s.unreplicatedDatabases(c.Databases), func(name string) bool {
		// Only sysadmin sees the session of a mirror.
		d, _ := s.Database(name)
		return !c.InUnit(name) || (!s.Sysadmin && d.State == sqlserver.DatabaseRestoring)
	})
}

// buildRecipe returns the steps that create what is missing, with this instance as the primary.
func (s survey) buildRecipe(c sqlserver.Config, mode sqlserver.Mode, o Options) ([]recipe.Step, error) {
	missing := s.missingObjects(c, mode)
	names := missing
	if mode == sqlserver.ModeAvailability {
		names = s.unreplicatedDatabases(o.Databases)
	}
	var databases []recipe.Database
	for _, name := range names {
		if !s.Writable(name) {
			return nil, usagef("%s has no online database %s: check its name, or pass --mirror if the partner has the data",
				s.Name, name)
		}
		databases = append(databases, s.Progress(name))
	}
	layout := s.layout(o)
	switch {
	case len(databases) == 0:
		return nil, errNoDatabase(o)
	case mode == sqlserver.ModeRescue:
		return nil, errors.New("sqlserver-rescue manages the witness of existing mirroring sessions, and " +
			strings.Join(missing, ", ") + " has none: set up mirroring first, or use another --engine")
	case mode == sqlserver.ModeMirroring:
		return layout.CreateSessions(databases), nil
	}
	third := cmp.Or(o.ConfigurationReplica, c.ConfigurationReplica)
	if third == "" {
		return nil, usagef("a group needs a third instance as its configuration-only replica (Express edition is " +
			"enough): name it with --configuration-replica")
	}
	layout.Hosts = append(layout.Hosts, recipe.Host{
		Server: guessServer(hostOf(third), ""), Host: hostOf(third), Port: layout.Hosts[0].Port, ConfigurationOnly: true,
	})
	// The replicas of an existing group have their real names, and must not be restarted.
	for _, g := range s.Groups {
		for _, r := range g.Replicas {
			endpoint, _ := sqlserver.DialAddress(r.Endpoint)
			for n, h := range layout.Hosts {
				if strings.EqualFold(h.Server, r.Server) || strings.EqualFold(h.Host, hostOf(endpoint)) {
					layout.Hosts[n].Server, layout.Hosts[n].HADR = r.Server, true
				}
			}
		}
	}
	groups, err := s.assignDatabases(missing, databases)
	if err != nil {
		return nil, err
	}
	return layout.CreateGroups(groups, s.Basic(), c.WriteLease), nil
}

// assignDatabases distributes databases over new groups.
func (s survey) assignDatabases(names []string, databases []recipe.Database) ([]recipe.Group, error) {
	if len(names) == 1 && (!s.Basic() || len(databases) == 1) {
		return []recipe.Group{{Name: names[0], Databases: databases}}, nil
	}
	var groups []recipe.Group
	for _, name := range names {
		at := slices.IndexFunc(databases, func(d recipe.Database) bool { return strings.EqualFold(d.Name, name) })
		if at < 0 {
			return nil, usagef("it is not clear which databases group %s is for. Standard edition has one database in "+
				"each group: leave out --group, and each group is named after its database", name)
		}
		groups = append(groups, recipe.Group{Name: name, Databases: databases[at : at+1]})
	}
	return groups, nil
}

func (s survey) layout(o Options) recipe.Layout {
	port := recipe.EndpointPort
	if s.Endpoint != nil {
		port = s.Endpoint.Port
	}
	_, instance, _ := strings.Cut(s.Name, `\`)
	partner := hostOf(o.Partner)
	// This instance's endpoint alone may be the start of a recipe that was not finished.
	replicates := s.Endpoint != nil && len(s.Groups)+len(s.Sessions) > 0
	return recipe.Layout{Windows: s.Windows, HasEndpoints: replicates, Hosts: []recipe.Host{
		{Server: s.Name, Host: o.Address, Port: port, HADR: s.HADR, HasEndpoint: s.Endpoint != nil},
		{Server: guessServer(partner, instance), Host: partner, Port: port},
	}}
}

// guessServer returns the @@SERVERNAME that an instance has after installation. Setup does not log in to other hosts:
// their certificates cannot be verified yet, and they may lack the login.
func guessServer(host, instance string) string {
	if _, err := netip.ParseAddr(host); err == nil {
		return "<@@SERVERNAME of " + host + ">"
	}
	short, _, _ := strings.Cut(host, ".")
	return strings.TrimSuffix(short+`\`+instance, `\`)
}
