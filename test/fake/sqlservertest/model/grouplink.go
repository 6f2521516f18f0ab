package model

import (
	"cmp"
	"encoding/json"
	"maps"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// This file has the protocol between availability replicas. Messages are JSON in the body of a message of kind
// "group":
//
//   - hello: the sender's role, configuration and end-of-log LSNs. A secondary uses it to request acceptance, a
//     primary to announce itself;
//   - accept: the primary has accepted a secondary;
//   - feed: log records after an LSN, beyond which the receiver truncates its log;
//   - ack: the sender has hardened everything up to an LSN;
//   - config and configured: a new configuration, and the confirmation that it is saved;
//   - yield and yielded: a failover target asks the primary to step down, and the response.

type groupMessage struct {
	Type            string
	Group           string // group_id
	From            string // replica
	Role            string
	Config          *configuration    `json:",omitempty"`
	Logs            []groupLog        `json:",omitempty"`
	SuspendRequests map[string]bool   `json:",omitempty"` // of a secondary: databases suspended, or resumed, there
	Reasons         map[string]string `json:",omitempty"` // why they are suspended
	Database        string            // group_database_id
	LSN             LSN
	Records         []record `json:",omitempty"`
	Origin          forkAt   // the first fork of the log that Records are from
	Sequence        int64
}

// groupLog is how far a database's log reaches.
type groupLog struct {
	Database string
	End      LSN
	Forks    []forkAt
}

func (s *groups) checkAccess(d *database, _ bool) (bool, *Error) {
	g, id := s.byDatabase(d.name)
	if g == nil {
		return false, nil
	}
	switch {
	case g.taking != nil, g.Role == groupResolving, g.leaving != nil && g.leaving.closed:
		return true, userError(983, "Unable to access availability database '%s' because the database replica is not in the "+
			"PRIMARY or SECONDARY role.", d.name)
	case g.Role == groupSecondary:
		return true, userError(976,
			"The target database, '%s', is participating in an availability group and is currently not "+
				"accessible for queries.", d.name)
	case !g.ready, g.isLapsedPrimary(), !g.hasSecondaries(id), !g.configuring.IsZero() && !g.hasMajority(isConnected):
		return true, userError(988,
			"Unable to access database '%s' because it lacks a quorum of nodes for high availability. "+
				"Try the operation again later.", d.name)
	default:
		return true, nil
	}
}

// hasSecondaries reports whether as many secondaries are synchronized as a database's commits require.
func (g *group) hasSecondaries(db string) bool {
	n := 0
	for _, r := range g.Config.Replicas {
		if r.ID != g.Self && g.peer(r.ID).connected && g.Config.Synced[copyKey(r.ID, db)] {
			n++
		}
	}
	return n >= max(g.Config.Required, g.settled.Required)
}

func (s *groups) describeDatabase(d *database, row *Database) {
	g, id := s.byDatabase(d.name)
	if g == nil {
		return
	}
	row.GroupID = id
	row.State = g.databaseState(d)
}

func (s *groups) wantedPeers() map[string]time.Duration {
	wanted := map[string]time.Duration{}
	for _, g := range s.all {
		for _, r := range g.Config.Replicas {
			timeout := time.Duration(r.sessionTimeout()) * s.i.options.Second
			if other, ok := wanted[parseEndpoint(r.Endpoint)]; r.ID != g.Self && (!ok || timeout < other) {
				wanted[parseEndpoint(r.Endpoint)] = timeout
			}
		}
	}
	return wanted
}

func (s *groups) handleLinkUp(peer string) {
	for _, g := range s.all {
		if g.replicaAt(peer) != nil {
			g.sendHello(peer)
		}
	}
}

func (s *groups) handleLinkDown(peer string) {
	for _, g := range s.all {
		r := g.replicaAt(peer)
		if r == nil {
			continue
		}
		g.peer(r.ID).connected, g.peer(r.ID).reachable = false, false
		switch {
		case g.Role == groupPrimary:
			g.fallBehind(r.ID)
		case r.ID == g.Config.Primary:
			g.upstream = false
		}
	}
}

func (s *groups) tick(at time.Time) {
	for _, g := range s.all {
		if g.isLapsedPrimary() && len(g.waiting) > 0 {
			g.waiting = nil
			g.endSessions()
		}
		for _, m := range g.Config.Databases {
			if stopped, _ := s.i.knobs.redoOf(m.Name); !stopped && g.findDatabase(m.ID) != nil {
				g.findDatabase(m.ID).redo()
			}
		}
		g.continueOffline(at)
		g.continueFailover(at)
	}
}

func (g *group) continueFailover(at time.Time) {
	switch {
	case g.taking == nil:
	case g.taking.needsMajority && g.checkSynchronized() != nil:
		g.taking = nil
		g.greetAll()
	case g.taking.needsMajority:
		if g.hasMajority(isReachable) {
			g.scheduleTakeover(at)
		}
	case g.taking.until.IsZero() && (!g.upstream || at.Sub(g.taking.begun) > g.yieldTimeout()):
		g.scheduleTakeover(at) // the old primary is gone, or does not answer
	case !g.taking.until.IsZero() && !at.Before(g.taking.until):
		g.becomePrimary()
	}
}

// yieldTimeout returns how long an old primary may take to answer: half its session timeout, and at least 5 seconds.
func (g *group) yieldTimeout() time.Duration {
	return time.Duration(max(5, g.findReplica(g.Config.Primary).sessionTimeout()/2)) * g.i.options.Second
}

func (g *group) sendMessage(peer string, m groupMessage) {
	m.Group, m.From, m.Role = g.Config.ID, g.Self, g.Role
	if g.taking != nil || g.stranded {
		m.Role = groupResolving
	}
	body, err := json.Marshal(m)
	if err != nil {
		panic(err) // marshaling cannot fail
	}
	g.i.send(peer, message{Kind: kindGroup, Body: body})
}

func (g *group) sendToReplica(id string, m groupMessage) {
	if r := g.findReplica(id); r != nil {
		g.sendMessage(parseEndpoint(r.Endpoint), m)
	}
}

func (g *group) greetAll() {
	for _, r := range g.Config.Replicas {
		if r.ID != g.Self && g.i.findLink(parseEndpoint(r.Endpoint)) != nil {
			g.sendHello(parseEndpoint(r.Endpoint))
		}
	}
}

func (g *group) sendHello(peer string) {
	c := g.Config
	m := groupMessage{Type: "hello", Config: &c, SuspendRequests: g.SuspendRequests, Reasons: g.Reasons}
	if g.localMode() != modeConfigOnly {
		for _, member := range c.Databases {
			log := groupLog{Database: member.ID}
			if d := g.i.findDatabase(member.Name); d != nil {
				log.End, log.Forks = d.endLSN(), d.forkRanges()
			}
			m.Logs = append(m.Logs, log)
		}
	}
	g.sendMessage(peer, m)
}

func (s *groups) handleMessage(peer string, raw message) {
	var m groupMessage
	if err := json.Unmarshal(raw.Body, &m); err != nil {
		return
	}
	for _, g := range s.all {
		if g.Config.ID == m.Group {
			if r := g.replicaAt(peer); r != nil && r.ID == m.From {
				g.handleMessage(peer, m)
				g.peer(m.From).reachable = true
			}
			return
		}
	}
	if m.Type == "hello" && m.Role == groupPrimary && m.Config != nil {
		for _, r := range m.Config.Replicas {
			if parseEndpoint(r.Endpoint) == s.i.advertise {
				s.offers[foldName(m.Config.Name)] = m.Config.clone()
			}
		}
	}
}

func (g *group) handleMessage(peer string, m groupMessage) {
	switch m.Type {
	case "hello":
		g.handleHello(peer, m)
	case "accept":
		g.adoptConfig(m)
		if g.isSecondaryOf(m.From) {
			g.upstream, g.followed = true, true
			g.sendToReplica(m.From, groupMessage{Type: "configured", Sequence: g.Config.Sequence})
		}
	case "feed":
		g.handleLog(m)
	case "ack":
		g.handleAck(m)
	case "config":
		g.adoptConfig(m)
		if c := g.Config; g.isSecondaryOf(m.From) {
			g.sendToReplica(m.From, groupMessage{Type: "configured", Sequence: c.Sequence})
		} else if m.Role == groupPrimary && c.Sequence > m.Config.Sequence {
			g.sendToReplica(m.From, groupMessage{Type: "config", Config: &c})
		}
	case "configured":
		if p := g.peer(m.From); g.Role == groupPrimary && m.Sequence > p.configured {
			p.configured = m.Sequence
			g.countVotes()
		}
	case "yield":
		g.yieldPrimary(m.From)
	case "yielded":
		if g.taking != nil && g.taking.until.IsZero() {
			g.scheduleTakeover(clock.Now())
		}
	}
}

// isSecondaryOf reports whether this replica is a secondary of the given one. Only then does it vote and harden log.
func (g *group) isSecondaryOf(id string) bool {
	return g.Role == groupSecondary && g.Config.Primary == id && g.taking == nil && !g.stranded
}

// handleHello processes another replica's role and configuration.
func (g *group) handleHello(peer string, m groupMessage) {
	g.adoptConfig(m)
	if m.From == g.Config.Primary && m.Role != groupPrimary {
		g.upstream = false
	}
	if p := g.peer(m.From); g.Role == groupPrimary && m.Role != groupSecondary && p.connected {
		p.connected = false
		g.fallBehind(m.From)
	}
	switch {
	case g.Role == groupPrimary && m.Role == groupSecondary:
		g.acceptSecondary(m)
	case m.Role == groupPrimary && g.isSecondaryOf(m.From), !g.peer(m.From).reachable && g.Role != groupPrimary:
		g.sendHello(peer)
	case g.Config.Sequence > m.Config.Sequence:
		c := g.Config
		g.sendMessage(peer, groupMessage{Type: "config", Config: &c})
	}
}

// adoptConfig accepts a newer configuration from a primary. A primary steps down when any replica reports a
// successor.
func (g *group) adoptConfig(m groupMessage) {
	c := *m.Config
	trusted := m.Role == groupPrimary || g.Role == groupPrimary || g.behavior().SecondariesShareConfiguration
	if c.Sequence <= g.Config.Sequence || !trusted {
		return
	}
	if g.followed && c.epoch() != g.Config.epoch() && g.behavior().SecondariesNeedReset {
		g.stranded = true
		defer g.greetAll()
	}
	if g.Role == groupPrimary && c.Primary != g.Self {
		g.stepDown(groupResolving)
	}
	if c.Primary != g.Config.Primary {
		g.upstream = false
	}
	g.Config = c.clone()
	for db, suspended := range g.SuspendRequests {
		if suspended == (g.Config.Suspended[copyKey(g.Self, db)] != "") {
			delete(g.SuspendRequests, db)
		} else {
			g.Config.setSuspended(g.Self, db, suspended)
		}
	}
	maps.DeleteFunc(g.Reasons, func(db, _ string) bool { return g.Config.Suspended[copyKey(g.Self, db)] == "" })
	g.i.groups.save()
}

// acceptSecondary accepts a secondary and sends the records that it lacks.
func (g *group) acceptSecondary(m groupMessage) {
	r := g.findReplica(m.From)
	p := g.peer(m.From)
	p.connected, p.acked = true, map[string]LSN{}
	for db, suspended := range m.SuspendRequests {
		if k := copyKey(m.From, db); suspended != (g.Config.Suspended[k] != "") {
			g.proposeConfig(func(c *configuration) {
				if c.setSuspended(m.From, db, suspended); suspended {
					c.Suspended[k] = cmp.Or(m.Reasons[db], byUser)
				}
			})
		}
	}
	c := g.Config
	g.sendToReplica(m.From, groupMessage{Type: "accept", Config: &c})
	if r.Mode == modeConfigOnly {
		return
	}
	for _, log := range m.Logs {
		g.sendLog(m.From, log)
	}
	g.countVotes()
}

// sendLog sends one database's log, starting after the prefix that both copies share.
func (g *group) sendLog(id string, log groupLog) {
	d := g.findDatabase(log.Database)
	if d == nil || g.Config.Suspended[copyKey(id, log.Database)] != "" ||
		g.Config.Suspended[copyKey(g.Self, log.Database)] != "" {
		return
	}
	from := d.commonLSN(log.Forks, log.End)
	g.sendToReplica(id, groupMessage{Type: "feed", Database: log.Database, LSN: from, Records: d.recordsAfter(from),
		Origin: d.firstFork()})
}

// handleLog hardens what the primary sends.
func (g *group) handleLog(m groupMessage) {
	if !g.isSecondaryOf(m.From) || g.Config.Suspended[copyKey(g.Self, m.Database)] != "" {
		return
	}
	d := g.findDatabase(m.Database)
	if d == nil && !g.NoSeeding {
		for _, member := range g.Config.Databases {
			if member.ID == m.Database {
				d, _ = g.i.newDatabase(member.Name, true)
			}
		}
	}
	if d != nil && !d.restoring && len(d.records) > 0 && d.firstFork() != m.Origin {
		return // an unrelated database has the name, so seeding fails
	}
	if d == nil || d.endLSN().Compare(m.LSN) < 0 {
		return // there is a gap, which is filled after the next hello
	}
	if g.i.knobs.disk(d.name).LogBad || d.replaceTail(m.LSN, m.Records) != nil {
		return
	}
	d.restoring = true
	if stopped, _ := g.i.knobs.redoOf(d.name); !stopped {
		d.redo()
	}
	g.sendToReplica(m.From, groupMessage{Type: "ack", Database: m.Database, LSN: d.endLSN()})
}

// firstFork returns the first fork of the log, which all copies of a database share.
func (d *database) firstFork() forkAt {
	if len(d.records) == 0 {
		return forkAt{}
	}
	return forkAt{Fork: d.records[0].Fork, From: d.records[0].LSN}
}

// replaceTail replaces everything after lsn with records. It does not rewrite identical records, because a crash
// in between would lose acknowledged commits.
func (d *database) replaceTail(lsn LSN, records []record) error {
	same := 0
	for _, r := range d.recordsAfter(lsn) {
		if same == len(records) || records[same].LSN != r.LSN || records[same].Fork != r.Fork {
			break
		}
		lsn = r.LSN
		same++
	}
	if err := d.truncateLog(lsn); err != nil || same == len(records) {
		return err
	}
	return d.appendRecords(records[same:]...)
}

// handleAck records a secondary's position. A secondary that has caught up becomes synchronized, and commits then
// wait for it.
func (g *group) handleAck(m groupMessage) {
	p, r, d := g.peer(m.From), g.findReplica(m.From), g.findDatabase(m.Database)
	if g.Role != groupPrimary || !p.connected || d == nil {
		return
	}
	p.acked[m.Database] = m.LSN
	k := copyKey(m.From, m.Database)
	may := r.Mode == modeSync && g.localMode() == modeSync && g.Config.Suspended[k] == ""
	if may && m.LSN == d.endLSN() && !g.Config.Synced[k] {
		g.proposeConfig(func(c *configuration) { c.Synced[k] = true })
	}
	g.ackCommits()
}
