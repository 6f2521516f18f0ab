package model

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// This file creates, joins, reconfigures and drops availability groups, within the limits of the instance's edition.

func errNoHADR() *Error {
	return userError(47105, "The Always On Availability Groups feature must be enabled for this server instance.")
}

func errEdition(feature string) *Error {
	return userError(41199, "The availability groups feature '%s' is not supported by this edition of SQL Server.",
		feature)
}

// isStandardEdition reports whether the instance is limited to basic groups.
func (s *groups) isStandardEdition() bool { return s.i.options.Edition == "Standard" }

// configOnlyEdition reports whether the instance can host nothing but a configuration-only replica.
func (s *groups) configOnlyEdition() bool {
	return s.i.options.Edition == "Express" || s.i.options.Edition == "Web"
}

// createGroup creates a group of which this instance is primary.
func (s *groups) createGroup(spec GroupSpec) error {
	if err := s.checkSpec(spec); err != nil {
		return err
	}
	c := configuration{
		ID: newID(), Name: spec.Name, ClusterType: spec.ClusterType, DBFailover: spec.DBFailover,
		Lease: spec.Lease > 0 || spec.ZeroLease, Basic: s.isStandardEdition(), Contained: spec.Contained,
		Required: spec.Required, Sequence: 1<<32 | 1,
	}
	for _, r := range spec.Replicas {
		if err := c.addReplica(r); err != nil {
			return err
		}
		if serverName(r.Server) == serverName(s.i.options.Name) {
			if r.Mode == modeConfigOnly {
				return userError(47121, "The local replica '%s' must be SYNCHRONOUS_COMMIT or ASYNCHRONOUS_COMMIT.", r.Server)
			}
			c.Primary = c.Replicas[len(c.Replicas)-1].ID
		}
	}
	if c.Primary == "" {
		return userError(35237, "None of the specified replicas for availability group '%s' maps to this instance.",
			spec.Name)
	}
	if err := s.checkRequired(c, c.Required); err != nil {
		return err
	}
	if err := s.addFirstDatabases(&c, spec.Databases); err != nil {
		return err
	}
	g := s.add(savedGroup{Config: c, Self: c.Primary, Role: groupPrimary})
	g.forgetSynced()
	g.settled, g.ready, g.recovered = g.Config.clone(), true, true
	g.leaseUntil = clock.Now().Add(time.Duration(spec.Lease) * s.i.options.Second)
	s.save()
	g.greetAll()
	return nil
}

func (s *groups) checkSpec(spec GroupSpec) error {
	o := s.i.options
	switch {
	case o.NoHADR:
		return errNoHADR()
	case s.configOnlyEdition():
		return errEdition("CREATE AVAILABILITY GROUP")
	case spec.Basic && !s.isStandardEdition():
		return errEdition("BASIC")
	case spec.Contained && (strings.HasPrefix(o.Version, "14.") || strings.HasPrefix(o.Version, "15.")):
		return userError(102, "Incorrect syntax near 'CONTAINED'.")
	case spec.Contained && s.isStandardEdition():
		return errEdition("CONTAINED")
	case spec.ZeroLease && !o.Behavior.ZeroLeaseAccepted:
		return errZeroLease(spec.Name)
	case s.byName(spec.Name) != nil:
		return userError(41042, "The availability group '%s' already exists.", spec.Name)
	}
	return nil
}

// countReplicas counts the replicas of an availability mode.
func (c configuration) countReplicas(mode string) int {
	n := 0
	for _, r := range c.Replicas {
		if r.Mode == mode {
			n++
		}
	}
	return n
}

func (c *configuration) addReplica(r ReplicaSpec) error {
	configOnly := r.Mode == modeConfigOnly
	failover := "MANUAL"
	if c.ClusterType == clusterExternal && !configOnly {
		failover = clusterExternal
	}
	switch {
	case configOnly && (r.FailoverMode != "" || r.SeedingMode != ""):
		return userError(47110, "FAILOVER_MODE and SEEDING_MODE are not valid for configuration-only replica '%s'.", r.Server)
	case configOnly && c.ClusterType != clusterExternal:
		return userError(47114, "Configuration-only replica '%s' needs CLUSTER_TYPE = EXTERNAL.", r.Server)
	case configOnly && c.countReplicas(modeConfigOnly) > 0:
		return userError(47107, "Availability group '%s' supports only one configuration-only replica.", c.Name)
	case !configOnly && c.Basic && len(c.Replicas)-c.countReplicas(modeConfigOnly) == 2:
		return errEdition("more than two data replicas")
	case cmp.Or(r.FailoverMode, failover) != failover && failover == clusterExternal:
		return userError(47102, "The cluster type of availability group '%s' only supports EXTERNAL failover mode.", c.Name)
	case cmp.Or(r.FailoverMode, failover) != failover:
		return userError(47101, "The cluster type of availability group '%s' only supports MANUAL failover mode.", c.Name)
	}
	c.Replicas = append(c.Replicas, replica{
		ID: newID(), Server: r.Server, Endpoint: parseEndpoint(r.Endpoint), Mode: r.Mode,
		FailoverMode: failover, SeedingMode: cmp.Or(r.SeedingMode, "MANUAL"), SessionTimeout: r.SessionTimeout,
	})
	return nil
}

// addFirstDatabases adds the databases of a new group, and the system databases of a contained one.
func (s *groups) addFirstDatabases(c *configuration, names []string) error {
	for _, name := range names {
		if err := s.addDatabase(c, name); err != nil {
			return err
		}
	}
	if !c.Contained {
		return nil
	}
	for _, name := range []string{c.Name + "_master", c.Name + "_msdb"} {
		if s.i.findDatabase(name) != nil {
			return userError(1801, "Database '%s' already exists. Choose a different database name.", name)
		}
		d, err := s.i.newDatabase(name, false)
		if err != nil {
			return err
		}
		if err := d.appendRecords(d.assignLSN(record{Fork: newID()})); err != nil {
			return err
		}
		c.Databases = append(c.Databases, member{ID: newID(), Name: name})
	}
	return nil
}

func (s *groups) addDatabase(c *configuration, name string) error {
	d := s.i.findDatabase(name)
	other, _ := s.byDatabase(name)
	switch {
	case d == nil:
		return errNoDatabase(name)
	case other != nil || s.i.findSession(name) != nil:
		return userError(1468, "Database '%s' is already in a mirroring session or an availability group.", name)
	case d.restoring:
		return errRestoring(name)
	case c.Basic && len(c.Databases) > 0:
		return errEdition("more than one database in a group")
	}
	if err := s.i.checkLogChain(d); err != nil {
		return err
	}
	c.Databases = append(c.Databases, member{ID: newID(), Name: d.name})
	return nil
}

func (s *groups) checkRequired(c configuration, n int) error {
	switch {
	case n > 0 && c.countReplicas(modeConfigOnly) > 0 && s.i.options.Behavior.ConfigOnlyForbidsRequired:
		return userError(47108, "Availability group '%s' has a configuration-only replica, so the required count must be 0.",
			c.Name)
	case n > max(0, c.countReplicas(modeSync)-1):
		return userError(35248, "Availability group '%s' has fewer than %d synchronous secondary replicas.", c.Name, n)
	}
	return nil
}

// joinGroup makes this instance the replica that a primary has offered; false while none has.
func (s *groups) joinGroup(name, cluster string) (bool, error) {
	if s.byName(name) != nil {
		return true, userError(41106, "Cannot join availability group '%s': the local replica has joined already.", name)
	}
	c, ok := s.offers[foldName(name)]
	if !ok {
		return false, nil
	}
	var self replica
	for _, r := range c.Replicas {
		if parseEndpoint(r.Endpoint) == s.i.advertise {
			self = r
		}
	}
	switch {
	case cluster != "" && cluster != c.ClusterType:
		return true, userError(47100, "Cannot join availability group '%s': its cluster type is %s.", name, c.ClusterType)
	case self.Mode != modeConfigOnly && s.configOnlyEdition():
		return true, errEdition("data replica")
	case self.Mode != modeConfigOnly && c.Basic != s.isStandardEdition():
		return true, errEdition("mixing basic and advanced replicas")
	}
	delete(s.offers, foldName(name))
	g := s.add(savedGroup{Config: c, Self: self.ID, Role: groupSecondary, NoSeeding: true})
	s.save()
	g.greetAll()
	return true, nil
}

// grantSeeding implements GRANT CREATE ANY DATABASE, without which automatic seeding creates no database here.
func (g *group) grantSeeding() error {
	if g.localMode() == modeConfigOnly {
		return errGroup(47111, g, "a configuration-only replica cannot host databases.")
	}
	g.NoSeeding = false
	g.i.groups.save()
	g.greetAll()
	return nil
}

// JoinDatabase implements ALTER DATABASE ... SET HADR AVAILABILITY GROUP, for a copy that was restored WITH NORECOVERY.
// The model would also join such a copy automatically at the next connection.
func (i *Instance) JoinDatabase(db, name string) error {
	return i.callInLoop(func() error {
		d := i.findDatabase(db)
		g, _ := i.groups.byDatabase(db)
		switch {
		case d == nil:
			return errNoDatabase(db)
		case g == nil || g != i.groups.byName(name):
			return userError(41169, "Database '%s' is not found in the configuration of availability group '%s'.", db, name)
		case !d.restoring:
			return errGroup(41190, g, "the database is not a restoring copy on a secondary replica.")
		}
		g.greetAll()
		return nil
	})
}

// alterConfig runs a statement that changes the configuration.
func (g *group) alterConfig(verb GroupVerb, argument string) error {
	switch {
	case g.Role != groupPrimary && verb == GroupRequired:
		return errGroup(41140, g, "the operation is only valid on the primary replica.")
	case g.Role != groupPrimary:
		return errGroup(41190, g, "the local replica is not in a state that could process the command.")
	case g.isLapsedPrimary() && !g.behavior().AlterWithoutLease:
		return errLeaseExpired(g)
	}
	next := g.Config.clone()
	if err := g.editConfig(&next, verb, argument); err != nil {
		return err
	}
	g.proposeConfig(func(c *configuration) { *c = next })
	if verb == GroupAddDatabase || verb == GroupAddReplica || verb == GroupMode {
		g.greetAll() // secondaries answer with what they lack
	}
	return nil
}

// editConfig applies a statement to a copy of the configuration.
func (g *group) editConfig(c *configuration, verb GroupVerb, argument string) error {
	n, notNumber := strconv.Atoi(argument)
	switch {
	case verb == GroupAddDatabase:
		if err := g.i.groups.addDatabase(c, argument); err != nil {
			return err
		}
		c.Synced[copyKey(g.Self, c.Databases[len(c.Databases)-1].ID)] = true
	case verb == GroupRemoveDatabase:
		at := slices.IndexFunc(c.Databases, func(m member) bool { return foldName(m.Name) == foldName(argument) })
		if at < 0 {
			return errGroup(41169, g, "the database is not found in the group's configuration.")
		}
		c.Databases = slices.Delete(c.Databases, at, at+1)
	case verb == GroupDBFailover && (argument == "ON" || argument == "OFF"):
		c.DBFailover = argument == "ON"
	case verb == GroupRequired && notNumber == nil && n >= 0:
		c.Required = n
		return g.i.groups.checkRequired(*c, n)
	case verb == GroupAddReplica:
		var spec ReplicaSpec
		if err := json.Unmarshal([]byte(argument), &spec); err != nil {
			return wrongValue(verb, argument)
		}
		if c.Basic && spec.Mode != modeConfigOnly {
			return errEdition("adding a data replica to a basic group")
		}
		return c.addReplica(spec)
	case verb == GroupSessionTimeout, verb == GroupMode:
		return g.modifyReplica(c, verb, argument)
	default:
		return wrongValue(verb, argument)
	}
	return nil
}

func (g *group) modifyReplica(c *configuration, verb GroupVerb, argument string) error {
	value, server, _ := strings.Cut(argument, " ")
	at := slices.IndexFunc(c.Replicas, func(r replica) bool { return serverName(r.Server) == serverName(server) })
	if at < 0 {
		return errGroup(41167, g, "the replica is not found in the group's configuration.")
	}
	r := &c.Replicas[at]
	seconds, notNumber := strconv.Atoi(value)
	switch {
	case verb == GroupSessionTimeout && notNumber == nil && seconds >= 5:
		r.SessionTimeout = seconds
	case verb == GroupMode && r.Mode == modeConfigOnly:
		return errGroup(47112, g, "only SESSION_TIMEOUT can be modified for a configuration-only replica.")
	case verb == GroupMode && (value == modeSync || value == modeAsync):
		r.Mode = value
		for _, m := range c.Databases {
			if value == modeAsync {
				c.markUnsynchronized(r.ID, m.ID)
			}
		}
		return g.i.groups.checkRequired(*c, c.Required)
	default:
		return wrongValue(verb, value)
	}
	return nil
}

// DropGroup implements DROP AVAILABILITY GROUP. Without a Windows cluster it removes the local replica only. The
// databases of a primary stay ONLINE; those of any other role are left RESTORING.
func (i *Instance) DropGroup(name string) error {
	return i.callInLoop(func() error {
		if i.options.NoHADR {
			return errNoHADR()
		}
		g := i.groups.byName(name)
		if g == nil {
			return userError(15151, "Cannot drop the availability group '%s', because it does not exist.", name)
		}
		for _, m := range g.Config.Databases {
			if d := i.findDatabase(m.Name); d != nil && g.localMode() != modeConfigOnly {
				d.restoring = g.Role != groupPrimary
			}
		}
		g.taking = nil
		g.stepDown(groupResolving)
		i.groups.all = slices.DeleteFunc(i.groups.all, func(other *group) bool { return other == g })
		i.groups.save()
		return i.saveState()
	})
}
