package model

import (
	"cmp"
	"encoding/json"
	"maps"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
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
	Type     string
	Group    string // group_id
	From     string // replica
	Role     string
	Config   *configuration    `json:",omitempty"`
	Logs     []groupLog        `json:",omitempty"`
	Wishes   map[string]bool   `json:",omitempty"` // of a secondary: databases suspended, or resumed, there
	Reasons  map[string]string `json:",omitempty"` // why they are suspended
	Database string            // group_database_id
	LSN      LSN
	Records  []record `json:",omitempty"`
	Origin   forkAt   // the first fork of the log that Records are from
	Sequence int64
}

// groupLog is how far a database's log reaches.
type groupLog struct {
	Database string
	End      LSN
	Forks    []forkAt
}

func (s *groups) access(d *database, _ bool) (bool, *Error) {
	g, id := s.of(d.name)
	if g == nil {
		return false, nil
	}
	switch {
	case g.taking != nil, g.Role == groupResolving, g.leaving != nil && g.leaving.closed:
		return true, fail(983, "Unable to access availability database '%s' because the database replica is not in the "+
			"PRIMARY or SECONDARY role.", d.name)
	case g.Role == groupSecondary:
		return true, fail(976, "The target database, '%s', is participating in an availability group and is currently not "+
			"accessible for queries.", d.name)
	case !g.ready, g.lapsed(), !g.hasSecondaries(id), !g.configuring.IsZero() && !g.majority(isConnected):
		return true, fail(988, "Unable to access database '%s' because it lacks a quorum of nodes for high availability. "+
			"Try the operation again later.", d.name)
	default:
		return true, nil
	}
}

// hasSecondaries reports whether as many secondaries are synchronized as a database's commits require.
func (g *group) hasSecondaries(db string) bool {
	n := 0
	for _, r := range g.Config.Replicas {
		if r.ID != g.Self && g.peer(r.ID).connected && g.Config.Synced[key(r.ID, db)] {
			n++
		}
	}
	return n >= max(g.Config.Required, g.settled.Required)
}

func (s *groups) describe(d *database, row *Database) {
	g, id := s.of(d.name)
	if g == nil {
		return
	}
	row.GroupID = id
	row.State = g.databaseState(d)
}

func (s *groups) peers() map[string]time.Duration {
	wanted := map[string]time.Duration{}
	for _, g := range s.all {
		for _, r := range g.Config.Replicas {
			timeout := time.Duration(r.timeout()) * s.i.options.Second
			if other, ok := wanted[address(r.Endpoint)]; r.ID != g.Self && (!ok || timeout < other) {
				wanted[address(r.Endpoint)] = timeout
			}
		}
	}
	return wanted
}

func (s *groups) linked(peer string) {
	for _, g := range s.all {
		if g.at(peer) != nil {
			g.greet(peer)
		}
	}
}

func (s *groups) lost(peer string) {
	for _, g := range s.all {
		r := g.at(peer)
		if r == nil {
			continue
		}
		g.peer(r.ID).connected, g.peer(r.ID).heard = false, false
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
		if g.lapsed() && len(g.waiting) > 0 {
			g.waiting = nil
			g.endSessions()
		}
		for _, m := range g.Config.Databases {
			if stopped, _ := s.i.knobs.redoOf(m.Name); !stopped && g.database(m.ID) != nil {
				g.database(m.ID).redo()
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
		if g.majority(isHeard) {
			g.take(at)
		}
	case g.taking.until.IsZero() && (!g.upstream || at.Sub(g.taking.begun) > g.yieldTimeout()):
		g.take(at) // the old primary is gone, or does not answer
	case !g.taking.until.IsZero() && !at.Before(g.taking.until):
		g.becomePrimary()
	}
}

// yieldTimeout is how long an old primary may take to answer: half its session timeout, and at least 5 seconds.
func (g *group) yieldTimeout() time.Duration {
	return time.Duration(max(5, g.replica(g.Config.Primary).timeout()/2)) * g.i.options.Second
}

func (g *group) say(peer string, m groupMessage) {
	m.Group, m.From, m.Role = g.Config.ID, g.Self, g.Role
	if g.taking != nil || g.stranded {
		m.Role = groupResolving
	}
	body, err := json.Marshal(m)
	if err != nil {
		panic(err) // nothing in it can fail
	}
	g.i.send(peer, message{Kind: kindGroup, Body: body})
}

func (g *group) tell(id string, m groupMessage) {
	if r := g.replica(id); r != nil {
		g.say(address(r.Endpoint), m)
	}
}

func (g *group) greetAll() {
	for _, r := range g.Config.Replicas {
		if r.ID != g.Self && g.i.link(address(r.Endpoint)) != nil {
			g.greet(address(r.Endpoint))
		}
	}
}

func (g *group) greet(peer string) {
	c := g.Config
	m := groupMessage{Type: "hello", Config: &c, Wishes: g.Wishes, Reasons: g.Reasons}
	if g.mode() != modeConfigOnly {
		for _, member := range c.Databases {
			log := groupLog{Database: member.ID}
			if d := g.i.database(member.Name); d != nil {
				log.End, log.Forks = d.end(), d.forks()
			}
			m.Logs = append(m.Logs, log)
		}
	}
	g.say(peer, m)
}

func (s *groups) received(peer string, raw message) {
	var m groupMessage
	if err := json.Unmarshal(raw.Body, &m); err != nil {
		return
	}
	for _, g := range s.all {
		if g.Config.ID == m.Group {
			if r := g.at(peer); r != nil && r.ID == m.From {
				g.received(peer, m)
				g.peer(m.From).heard = true
			}
			return
		}
	}
	if m.Type == "hello" && m.Role == groupPrimary && m.Config != nil {
		for _, r := range m.Config.Replicas {
			if address(r.Endpoint) == s.i.advertise {
				s.offers[fold(m.Config.Name)] = m.Config.clone()
			}
		}
	}
}

func (g *group) received(peer string, m groupMessage) {
	switch m.Type {
	case "hello":
		g.hello(peer, m)
	case "accept":
		g.adopt(m)
		if g.follows(m.From) {
			g.upstream, g.followed = true, true
			g.tell(m.From, groupMessage{Type: "configured", Sequence: g.Config.Sequence})
		}
	case "feed":
		g.fed(m)
	case "ack":
		g.acked(m)
	case "config":
		g.adopt(m)
		if c := g.Config; g.follows(m.From) {
			g.tell(m.From, groupMessage{Type: "configured", Sequence: c.Sequence})
		} else if m.Role == groupPrimary && c.Sequence > m.Config.Sequence {
			g.tell(m.From, groupMessage{Type: "config", Config: &c})
		}
	case "configured":
		if p := g.peer(m.From); g.Role == groupPrimary && m.Sequence > p.configured {
			p.configured = m.Sequence
			g.count()
		}
	case "yield":
		g.yield(m.From)
	case "yielded":
		if g.taking != nil && g.taking.until.IsZero() {
			g.take(clock.Now())
		}
	}
}

// follows reports whether this replica is a secondary of the given one. Only then does it vote and harden log.
func (g *group) follows(id string) bool {
	return g.Role == groupSecondary && g.Config.Primary == id && g.taking == nil && !g.stranded
}

// handleHello processes another replica's role and configuration.
func (g *group) hello(peer string, m groupMessage) {
	g.adopt(m)
	if m.From == g.Config.Primary && m.Role != groupPrimary {
		g.upstream = false
	}
	if p := g.peer(m.From); g.Role == groupPrimary && m.Role != groupSecondary && p.connected {
		p.connected = false
		g.fallBehind(m.From)
	}
	switch {
	case g.Role == groupPrimary && m.Role == groupSecondary:
		g.accept(m)
	case m.Role == groupPrimary && g.follows(m.From), !g.peer(m.From).heard && g.Role != groupPrimary:
		g.greet(peer)
	case g.Config.Sequence > m.Config.Sequence:
		c := g.Config
		g.say(peer, groupMessage{Type: "config", Config: &c})
	}
}

// adoptConfig accepts a newer configuration from a primary. A primary steps down when any replica reports a
// successor.
func (g *group) adopt(m groupMessage) {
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
		g.stop(groupResolving)
	}
	if c.Primary != g.Config.Primary {
		g.upstream = false
	}
	g.Config = c.clone()
	for db, suspended := range g.Wishes {
		if suspended == (g.Config.Suspended[key(g.Self, db)] != "") {
			delete(g.Wishes, db)
		} else {
			g.Config.halt(g.Self, db, suspended)
		}
	}
	maps.DeleteFunc(g.Reasons, func(db, _ string) bool { return g.Config.Suspended[key(g.Self, db)] == "" })
	g.i.groups.save()
}

// acceptSecondary accepts a secondary and sends the records that it lacks.
func (g *group) accept(m groupMessage) {
	r := g.replica(m.From)
	p := g.peer(m.From)
	p.connected, p.acked = true, map[string]LSN{}
	for db, suspended := range m.Wishes {
		if k := key(m.From, db); suspended != (g.Config.Suspended[k] != "") {
			g.change(func(c *configuration) {
				if c.halt(m.From, db, suspended); suspended {
					c.Suspended[k] = cmp.Or(m.Reasons[db], byUser)
				}
			})
		}
	}
	c := g.Config
	g.tell(m.From, groupMessage{Type: "accept", Config: &c})
	if r.Mode == modeConfigOnly {
		return
	}
	for _, log := range m.Logs {
		g.feed(m.From, log)
	}
	g.count()
}

// sendLog sends one database's log, starting after the prefix that both copies share.
func (g *group) feed(id string, log groupLog) {
	d := g.database(log.Database)
	if d == nil || g.Config.Suspended[key(id, log.Database)] != "" || g.Config.Suspended[key(g.Self, log.Database)] != "" {
		return
	}
	from := d.common(log.Forks, log.End)
	g.tell(id, groupMessage{Type: "feed", Database: log.Database, LSN: from, Records: d.after(from), Origin: d.origin()})
}

// fed hardens what the primary sends.
func (g *group) fed(m groupMessage) {
	if !g.follows(m.From) || g.Config.Suspended[key(g.Self, m.Database)] != "" {
		return
	}
	d := g.database(m.Database)
	if d == nil && !g.NoSeeding {
		for _, member := range g.Config.Databases {
			if member.ID == m.Database {
				d, _ = g.i.newDatabase(member.Name, true)
			}
		}
	}
	if d != nil && !d.restoring && len(d.records) > 0 && d.origin() != m.Origin {
		return // an unrelated database has the name, so seeding fails
	}
	if d == nil || d.end().Compare(m.LSN) < 0 {
		return // there is a gap, which is filled after the next hello
	}
	if g.i.knobs.disk(d.name).LogBad || d.splice(m.LSN, m.Records) != nil {
		return
	}
	d.restoring = true
	if stopped, _ := g.i.knobs.redoOf(d.name); !stopped {
		d.redo()
	}
	g.tell(m.From, groupMessage{Type: "ack", Database: m.Database, LSN: d.end()})
}

// origin is the first fork of the log, which all copies of a database share.
func (d *database) origin() forkAt {
	if len(d.records) == 0 {
		return forkAt{}
	}
	return forkAt{Fork: d.records[0].Fork, From: d.records[0].LSN}
}

// replaceTail replaces everything after lsn with records. It does not rewrite identical records, because a crash
// in between would lose acknowledged commits.
func (d *database) splice(lsn LSN, records []record) error {
	same := 0
	for _, r := range d.after(lsn) {
		if same == len(records) || records[same].LSN != r.LSN || records[same].Fork != r.Fork {
			break
		}
		lsn = r.LSN
		same++
	}
	if err := d.truncate(lsn); err != nil || same == len(records) {
		return err
	}
	return d.append(records[same:]...)
}

// handleAck records a secondary's position. A secondary that has caught up becomes synchronized, and commits then
// wait for it.
func (g *group) acked(m groupMessage) {
	p, r, d := g.peer(m.From), g.replica(m.From), g.database(m.Database)
	if g.Role != groupPrimary || !p.connected || d == nil {
		return
	}
	p.acked[m.Database] = m.LSN
	k := key(m.From, m.Database)
	may := r.Mode == modeSync && g.mode() == modeSync && g.Config.Suspended[k] == ""
	if may && m.LSN == d.end() && !g.Config.Synced[k] {
		g.change(func(c *configuration) { c.Synced[k] = true })
	}
	g.acknowledge()
}
