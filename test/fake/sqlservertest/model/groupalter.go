package model

import (
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// This file has a group's configuration changes, role changes and commits.

// proposeConfig changes the configuration on the primary. The change commits once a majority of voters has it.
func (g *group) proposeConfig(how func(*configuration)) {
	g.Config = g.Config.clone()
	how(&g.Config)
	g.Config.Sequence++
	g.i.groups.save()
	if g.configuring.IsZero() {
		g.configuring = clock.Now()
	}
	c := g.Config
	for _, r := range c.Replicas {
		if r.ID != g.Self && g.peer(r.ID).connected {
			g.sendToReplica(r.ID, groupMessage{Type: "config", Config: &c})
		}
	}
	g.countVotes()
}

// hasMajority reports whether this replica and the peers that pass a test are more than half of the voters.
func (g *group) hasMajority(counts func(*groupPeer) bool) bool {
	voters, have := 0, 0
	for _, r := range g.Config.Replicas {
		if r.Mode == modeAsync {
			continue
		}
		voters++
		if r.ID == g.Self || counts(g.peer(r.ID)) {
			have++
		}
	}
	return have > voters/2 || g.Config.ClusterType == clusterNone || voters == 2 && !g.i.groups.strict
}

func isConnected(p *groupPeer) bool { return p.connected }

func isReachable(p *groupPeer) bool { return p.reachable }

// countVotes checks whether the newest configuration has committed.
func (g *group) countVotes() {
	if g.hasMajority(func(p *groupPeer) bool { return p.configured >= g.Config.Sequence }) {
		g.applyConfig()
	}
}

// applyConfig puts the newest configuration into effect.
func (g *group) applyConfig() {
	g.settled, g.ready, g.configuring = g.Config.clone(), true, time.Time{}
	g.recovered = g.recovered ||
		!slices.ContainsFunc(g.Config.Databases, func(m member) bool { return !g.hasSecondaries(m.ID) })
	g.ackCommits()
}

// fallBehind marks a secondary as not synchronized. Once that change commits, only
// REQUIRED_SYNCHRONIZED_SECONDARIES_TO_COMMIT makes transactions wait for it.
func (g *group) fallBehind(id string) {
	for _, m := range g.Config.Databases {
		if g.Config.Synced[copyKey(id, m.ID)] {
			g.proposeConfig(func(c *configuration) {
				for _, m := range c.Databases {
					delete(c.Synced, copyKey(id, m.ID))
				}
			})
			return
		}
	}
}

func (s *groups) handleCommit(d *database, lsn LSN, done func(error)) bool {
	g, id := s.byDatabase(d.name)
	if g == nil {
		return false
	}
	g.waiting = append(g.waiting, groupWaiter{id, lsn, done})
	records := d.records[len(d.records)-1:]
	var before LSN
	if n := len(d.records); n > 1 {
		before = d.records[n-2].LSN
	}
	for _, r := range g.Config.Replicas {
		if r.ID == g.Self || r.Mode == modeConfigOnly || !g.peer(r.ID).connected ||
			g.Config.Suspended[copyKey(r.ID, id)] != "" || g.Config.Suspended[copyKey(g.Self, id)] != "" {
			continue
		}
		g.sendToReplica(r.ID, groupMessage{Type: "feed", Database: id, LSN: before, Records: records, Origin: d.firstFork()})
	}
	g.ackCommits()
	return true
}

// ackCommits completes the commits that may be acknowledged.
func (g *group) ackCommits() {
	if g.Role != groupPrimary || g.isLapsedPrimary() || !g.ready {
		return
	}
	var still []groupWaiter
	for _, w := range g.waiting {
		if g.isHardened(w) {
			w.done(nil)
		} else {
			still = append(still, w)
		}
	}
	g.waiting = still
}

// isHardened reports whether enough replicas have hardened a commit. A copy counts while the committed or the
// pending configuration marks it as synchronized.
func (g *group) isHardened(w groupWaiter) bool {
	secondaries := 0
	for _, r := range g.Config.Replicas {
		if r.ID == g.Self || r.Mode != modeSync {
			continue
		}
		k := copyKey(r.ID, w.db)
		if !g.Config.Synced[k] && !g.settled.Synced[k] {
			continue
		}
		if g.peer(r.ID).acked[w.db].Compare(w.lsn) < 0 {
			return false
		}
		if g.Config.Synced[k] {
			secondaries++
		}
	}
	return secondaries >= max(g.Config.Required, g.settled.Required)
}

// stepDown ends a primary's role.
func (g *group) stepDown(role string) {
	g.Role, g.upstream, g.ready, g.waiting, g.configuring = role, false, false, nil, time.Time{}
	g.leaving, g.followed, g.stranded = nil, false, false
	for _, p := range g.peers {
		p.connected = false
	}
	g.endSessions()
	g.i.groups.save()
	g.greetAll() // notify the secondaries that there is no primary
}

func (g *group) endSessions() {
	for _, m := range g.Config.Databases {
		if d := g.i.findDatabase(m.Name); d != nil {
			d.endSessions()
		}
	}
}

// beginFailover begins a failover to this replica.
func (g *group) beginFailover(forced, external bool) error {
	c := g.Config
	switch {
	case g.taking != nil:
		return errGroup(41113, g, "a failover is already pending.")
	case c.ClusterType == clusterExternal && !external:
		return errGroup(47104, g, "the cluster type is EXTERNAL: failover is up to the external cluster manager.")
	case g.Role == groupPrimary:
		return errGroup(41122, g, "cannot fail over: the local replica is already the primary.")
	case c.ClusterType == clusterNone && !forced:
		return errGroup(47122, g, "only FORCE_FAILOVER_ALLOW_DATA_LOSS is supported with cluster type NONE.")
	case g.localMode() == modeConfigOnly:
		return errGroup(47109, g, "a configuration-only replica cannot become primary.")
	}
	if !forced {
		if g.leaseLapsed() && !g.behavior().FailoverWithoutLease {
			return errLeaseExpired(g)
		}
		if err := g.checkSynchronized(); err != nil {
			return err
		}
	}
	g.taking = &groupTaking{forced: forced, begun: clock.Now()}
	if !forced && !g.hasMajority(isReachable) && !g.behavior().PrimaryWithoutMajority {
		g.taking.needsMajority, g.upstream = true, false
		return nil
	}
	old := g.findReplica(c.Primary)
	if g.upstream && old != nil && g.i.findLink(parseEndpoint(old.Endpoint)) != nil {
		g.sendToReplica(old.ID, groupMessage{Type: "yield"})
		return nil
	}
	g.scheduleTakeover(clock.Now())
	return nil
}

// scheduleTakeover lets this replica become primary, at once or after a while.
func (g *group) scheduleTakeover(at time.Time) {
	g.taking.until, g.taking.needsMajority = at.Add(g.i.groups.slow), false
	g.upstream = false
	if g.i.groups.slow == 0 {
		g.becomePrimary()
	}
}

// yieldPrimary stops a primary in favour of a secondary.
func (g *group) yieldPrimary(to string) {
	if g.Role == groupPrimary {
		g.stepDown(groupSecondary)
	}
	g.sendToReplica(to, groupMessage{Type: "yielded"})
}

func (g *group) becomePrimary() {
	forced := g.taking.forced
	g.taking, g.Role, g.ready = nil, groupPrimary, false
	g.recovered, g.followed, g.stranded, g.SuspendRequests = false, false, false, nil
	clear(g.Reasons)
	g.Config = g.Config.clone()
	g.Config.Primary, g.Config.Sequence = g.Self, (g.Config.epoch()+1)<<32
	g.forgetSynced()
	for _, m := range g.Config.Databases {
		delete(g.Config.Suspended, copyKey(g.Self, m.ID))
		if d := g.i.findDatabase(m.Name); d != nil {
			d.restoring = false
			d.redo()
			_ = d.appendRecords(d.assignLSN(record{Fork: newID()}))
			d.redo()
		}
		for _, r := range g.Config.Replicas {
			if forced && r.ID != g.Self && r.Mode != modeConfigOnly {
				g.Config.Suspended[copyKey(r.ID, m.ID)] = byPartner
			}
		}
	}
	for _, p := range g.peers {
		p.connected, p.acked = false, map[string]LSN{}
	}
	g.settled = g.Config.clone()
	g.proposeConfig(func(*configuration) {})
	if forced {
		g.applyConfig() // forcing is the way out when no majority is left
	}
	g.greetAll()
}

// checkSynchronized judges a failover to this replica by its own copy of the configuration, which may be stale.
func (g *group) checkSynchronized() error {
	c := g.Config
	for _, m := range c.Databases {
		if k := copyKey(g.Self, m.ID); g.i.findDatabase(m.Name) != nil && c.Synced[k] && c.Suspended[k] == "" {
			continue
		}
		if g.behavior().Unsynchronized41134 {
			return errGroup(41134, g, "the local replica was not the previous primary, and not all of its databases are "+
				"synchronized.")
		}
		return errGroup(41142, g, "the availability replica cannot become the primary replica: one or more databases are "+
			"not synchronized or have not joined the availability group.")
	}
	return nil
}

// alter implements ALTER AVAILABILITY GROUP without the failovers.
func (g *group) alter(verb GroupVerb, argument string) error {
	switch {
	case verb.changesConfig():
		return g.alterConfig(verb, argument)
	case verb == GroupOffline:
		g.goOffline()
		return nil
	case verb == GroupRole && strings.EqualFold(argument, groupSecondary):
		if g.taking != nil || g.leaving != nil || g.Role == groupResolving && g.refusal != refuseNothing {
			return errGroup(41104, g, "the availability group resource did not come online due to a previous error.")
		}
		if g.Role != groupSecondary {
			g.stepDown(groupSecondary)
		}
		return nil
	case verb == GroupLease:
		return g.renewLease(argument)
	case verb == GroupGrant:
		return g.grantSeeding()
	default:
		return wrongValue(verb, argument)
	}
}

// goOffline makes a replica of any role RESOLVING and cancels a pending failover. On a primary that can take time.
func (g *group) goOffline() {
	g.taking = nil
	if g.refusal == refuseUntilOffline {
		g.refusal = refuseNothing
	}
	if g.Role != groupPrimary {
		g.stepDown(groupResolving)
		return
	}
	if g.leaving == nil {
		closes := clock.Now().Add(g.i.groups.offlineDelay)
		g.leaving = &groupLeaving{closes: closes, resolves: closes.Add(g.i.groups.rollbackDelay)}
	}
	g.continueOffline(clock.Now())
}

func (g *group) continueOffline(at time.Time) {
	switch {
	case g.leaving == nil:
	case !at.Before(g.leaving.resolves):
		g.stepDown(groupResolving)
	case !at.Before(g.leaving.closes) && !g.leaving.closed:
		g.leaving.closed, g.waiting = true, nil
		g.endSessions()
	}
}

// suspendDatabase stops the movement of one database's log for a reason, or resumes it if the reason is empty: on a
// primary to all, on a secondary to this one. The primary owns the configuration: it learns of a secondary's request
// with the next hello.
func (g *group) suspendDatabase(db, reason string) error {
	if g.Role == groupResolving {
		return errGroup(41190, g, "the local replica is not in a state that could process the command.")
	}
	suspended := reason != ""
	g.Reasons[db] = reason
	if g.Role == groupPrimary {
		g.proposeConfig(func(c *configuration) { c.setSuspended(g.Self, db, suspended) })
		if !suspended {
			g.greetAll() // the secondaries resend their hello
		}
		return nil
	}
	if g.SuspendRequests == nil {
		g.SuspendRequests = map[string]bool{}
	}
	g.SuspendRequests[db] = suspended
	g.Config = g.Config.clone()
	g.Config.setSuspended(g.Self, db, suspended)
	g.i.groups.save()
	g.greetAll()
	return nil
}

// setSuspended suspends or resumes data movement to one copy or, given the primary, to all.
func (c *configuration) setSuspended(replica, db string, suspended bool) {
	k := copyKey(replica, db)
	delete(c.Suspended, k)
	if !suspended {
		return
	}
	c.Suspended[k] = byUser
	c.markUnsynchronized(replica, db)
}

// markUnsynchronized stops commits from waiting for a secondary's copy or, given the primary, for any copy.
func (c *configuration) markUnsynchronized(replica, db string) {
	for _, r := range c.Replicas {
		if r.ID != c.Primary && (r.ID == replica || replica == c.Primary) {
			delete(c.Synced, copyKey(r.ID, db))
		}
	}
}
