package model

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"
)

// This file has the state of an instance's availability groups.

// configuration is a group's replicated configuration. A change by the primary commits once a majority of the
// voting replicas has saved it.
type configuration struct {
	ID, Name, ClusterType string
	DBFailover            bool
	Lease                 bool // created WITH WRITE_LEASE_VALIDITY
	Basic, Contained      bool
	Required              int
	// Sequence is the number of failovers, shifted by 32, and of changes since.
	Sequence  int64
	Primary   string // replica
	Replicas  []replica
	Databases []member
	// Synced holds the copies that commits wait for, by key. Suspended holds the suspended copies and the reasons.
	Synced    map[string]bool
	Suspended map[string]string
}

type replica struct {
	ID, Server, Endpoint, Mode string
	FailoverMode, SeedingMode  string
	SessionTimeout             int
}

// sessionTimeout returns SESSION_TIMEOUT, in seconds.
func (r replica) sessionTimeout() int { return cmp.Or(r.SessionTimeout, 10) }

type member struct{ ID, Name string }

func (c configuration) clone() configuration {
	c.Replicas, c.Databases = slices.Clone(c.Replicas), slices.Clone(c.Databases)
	c.Synced, c.Suspended = maps.Clone(c.Synced), maps.Clone(c.Suspended)
	if c.Synced == nil {
		c.Synced = map[string]bool{}
	}
	if c.Suspended == nil {
		c.Suspended = map[string]string{}
	}
	return c
}

func (c configuration) epoch() int64 { return c.Sequence >> 32 }

// savedGroup is the persistent state of a group.
type savedGroup struct {
	Config configuration
	Self   string // replica
	Role   string
	// SuspendRequests are the databases that were suspended (true) or resumed here and the primary has not confirmed.
	SuspendRequests map[string]bool
	// Reasons are why local databases are suspended, where that is not what the configuration records.
	Reasons map[string]string
	// NoSeeding is set from JOIN until GRANT CREATE ANY DATABASE.
	NoSeeding bool
}

// group is this replica's state of one group.
type group struct {
	savedGroup
	i *Instance

	peers    map[string]*groupPeer // by replica
	upstream bool                  // a secondary's primary has accepted it over the current link
	taking   *groupTaking          // becoming primary
	leaving  *groupLeaving         // going offline
	followed bool                  // a primary has accepted this replica since its role was last set
	stranded bool                  // it waits for a former primary; see GroupBehavior.SecondariesNeedReset
	refusal  roleRefusal

	// On a primary.
	settled     configuration // the last committed one
	ready       bool          // a configuration of this primary has committed
	recovered   bool          // it has had the required secondaries since it became primary
	configuring time.Time     // start of the pending change, or zero
	waiting     []groupWaiter

	leaseUntil time.Time // zero until the lease is first set after a start
}

// groupPeer is another replica.
type groupPeer struct {
	connected  bool // accepted as a secondary, over the current link
	reachable  bool // it has sent a message over the current link, in any role
	acked      map[string]LSN
	configured int64 // it has this configuration on disk
}

type groupWaiter struct {
	db   string // group_database_id
	lsn  LSN
	done func(error)
}

// groupTaking is a failover to this replica.
type groupTaking struct {
	forced        bool
	needsMajority bool // it is pending until a majority can be reached
	begun         time.Time
	until         time.Time // when it becomes primary; zero while the old primary is waited for
}

// groupLeaving is an OFFLINE that takes time.
type groupLeaving struct {
	closes   time.Time // when clients are shut out
	closed   bool
	resolves time.Time // when the role changes
}

// groups are an instance's groups. They belong to its loop.
type groups struct {
	i                           *Instance
	all                         []*group
	offers                      map[string]configuration // of primaries that name this instance, by name
	slow                        time.Duration
	strict                      bool
	offlineDelay, rollbackDelay time.Duration
}

const groupsFile = "groups.json"

// newGroups loads the saved groups. An unreadable file is fatal, so that the test notices it.
func newGroups(i *Instance) *groups {
	s := &groups{i: i, offers: map[string]configuration{}, strict: !i.options.Behavior.LenientPairs}
	data, err := os.ReadFile(i.filePath(groupsFile))
	if errors.Is(err, os.ErrNotExist) || i.options.NoHADR {
		return s
	}
	var saved []savedGroup
	if err == nil {
		err = json.Unmarshal(data, &saved)
	}
	if err != nil {
		panic(fmt.Sprintf("instance %s cannot read its availability groups: %v", i.options.Name, err))
	}
	for _, one := range saved {
		g := s.add(one)
		for _, m := range g.Config.Databases {
			if g.Config.Suspended[copyKey(g.Self, m.ID)] != "" && !g.behavior().KeepSuspendReason {
				g.Reasons[m.ID] = byRestart
			}
		}
		switch {
		case g.localMode() == modeConfigOnly && g.behavior().ConfigOnlyRejoins:
			g.Role = groupSecondary
		case g.Config.ClusterType == clusterExternal:
			g.Role = groupResolving // until the cluster manager assigns a role
		case g.Role == groupPrimary:
			g.settled, g.ready = g.Config.clone(), true
			g.forgetSynced()
		}
	}
	return s
}

func (s *groups) add(one savedGroup) *group {
	one.Config = one.Config.clone()
	if one.Reasons == nil {
		one.Reasons = map[string]string{}
	}
	g := &group{savedGroup: one, i: s.i, peers: map[string]*groupPeer{}}
	s.all = append(s.all, g)
	return g
}

func (s *groups) save() {
	saved := []savedGroup{}
	for _, g := range s.all {
		saved = append(saved, g.savedGroup)
	}
	if err := s.i.saveFile(groupsFile, saved); err != nil {
		panic(err) // a fake that loses state would invalidate the test
	}
}

func (s *groups) byName(name string) *group {
	for _, g := range s.all {
		if foldName(g.Config.Name) == foldName(name) {
			return g
		}
	}
	return nil
}

// byDatabase returns the group of a database, and the database's identity in it.
func (s *groups) byDatabase(db string) (*group, string) {
	for _, g := range s.all {
		for _, m := range g.Config.Databases {
			if foldName(m.Name) == foldName(db) && g.localMode() != modeConfigOnly {
				return g, m.ID
			}
		}
	}
	return nil, ""
}

func (g *group) findReplica(id string) *replica {
	for n := range g.Config.Replicas {
		if g.Config.Replicas[n].ID == id {
			return &g.Config.Replicas[n]
		}
	}
	return nil
}

func (g *group) behavior() GroupBehavior { return g.i.options.Behavior.GroupBehavior }

// localMode returns the local replica's availability mode.
func (g *group) localMode() string {
	if r := g.findReplica(g.Self); r != nil {
		return r.Mode
	}
	return modeAsync
}

// replicaAt returns the replica whose endpoint has an address.
func (g *group) replicaAt(peer string) *replica {
	for n := range g.Config.Replicas {
		if r := &g.Config.Replicas[n]; r.ID != g.Self && parseEndpoint(r.Endpoint) == peer {
			return r
		}
	}
	return nil
}

func (g *group) peer(id string) *groupPeer {
	p := g.peers[id]
	if p == nil {
		p = &groupPeer{acked: map[string]LSN{}}
		g.peers[id] = p
	}
	return p
}

func (g *group) findDatabase(id string) *database {
	for _, m := range g.Config.Databases {
		if m.ID == id {
			return g.i.findDatabase(m.Name)
		}
	}
	return nil
}

// forgetSynced marks all other replicas as not synchronized.
func (g *group) forgetSynced() {
	for k := range g.Config.Synced {
		delete(g.Config.Synced, k)
	}
	for _, m := range g.Config.Databases {
		g.Config.Synced[copyKey(g.Self, m.ID)] = true
	}
}
