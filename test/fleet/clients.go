package fleet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
)

// Place is a client's location.
type Place struct {
	On       *Host // nil: on a machine of its own
	Loopback bool  // connects to 127.0.0.1
}

// Work is a client's workload.
type Work int

// The two kinds of clients.
const (
	Commits Work = iota // sequential inserts, one transaction each
	Reads               // sequential selects
)

func (w Work) String() string {
	if w == Commits {
		return "commits"
	}
	return "reads"
}

// Client describes a client's workload, location and target.
type Client struct {
	Place Place
	Work  Work
	To    []string // addresses; the first writable one is used, as in libpq
	Name  string   // of the target: a host name or a description
	Brief bool     // closes its session after each statement
	Libpq bool     // a psql process for each session, instead of pgx; only outside of the hosts

	outside *namespace // set when it runs
}

// Answer is one statement that a server answered.
type Answer struct {
	Client  *Client
	Host    string // as reported by the server
	Primary bool   // it committed, or reported that it is not in recovery
	Row     int64  // of a commit
	// Database is the index of the pair's database. An engine may have several, which fail over one by one.
	Database int
	Sent     time.Time
	At       time.Time
}

// Loss is a dropped session or a failed connection attempt.
type Loss struct {
	Client  *Client
	Primary bool      // the session's last answer came from a primary
	Answers int       // received in the session; 0: the connection failed
	Began   time.Time // of the session or the connection attempt
	At      time.Time
	Why     string
}

const (
	// statementInterval is the time between two statements of one client.
	statementInterval = 5 * time.Millisecond
	// retryDelay is the time before a client connects again.
	retryDelay = 20 * time.Millisecond
	// answerTimeout is how long a client waits before it opens another session. The first session keeps waiting,
	// because late answers are what these clients must detect.
	answerTimeout = time.Second
	// multiHostTimeout is connect_timeout of a client with several addresses: without one it would wait for the first
	// that is frozen and never try the second.
	multiHostTimeout = 2 * time.Second
	// maxSessions limits the number of blocked sessions per client.
	maxSessions = 6
)

// Clients is a set of one pair's clients, each of which holds a session open for as long as it can.
type Clients struct {
	pair   *Pair
	cancel context.CancelFunc
	ended  sync.WaitGroup

	paused   atomic.Bool
	inFlight map[string]*atomic.Int32 // statements, by Client.Name

	mu       sync.Mutex
	answers  []Answer
	losses   []Loss
	refusals map[*Client]int
}

// Places returns the possible locations of the pair's clients, as seen from one of its hosts: outside, on it by
// its own address and by 127.0.0.1, and on its partner.
func (p *Pair) Places(h *Host) []Place {
	other := p.Hosts[0]
	if other == h {
		other = p.Hosts[1]
	}
	return []Place{{}, {On: h}, {On: h, Loopback: true}, {On: other}}
}

// Direct returns 16 clients: both workloads, from every location, to both databases of the pair.
func (p *Pair) Direct() []*Client {
	var list []*Client
	for _, h := range p.Hosts {
		for _, place := range p.Places(h) {
			to := h.Database
			if place.Loopback {
				to = net.JoinHostPort("127.0.0.1", h.databasePort())
			}
			for _, work := range []Work{Commits, Reads} {
				list = append(list, &Client{Place: place, Work: work, To: []string{to}, Name: h.Name})
			}
		}
	}
	return list
}

// GateClients returns outside clients that connect to each gate, to each database, and to multi-host lists of
// both gates and of both databases.
func (p *Pair) GateClients() []*Client {
	a, b := p.Hosts[0], p.Hosts[1]
	list := []*Client{
		{Work: Commits, To: []string{a.Gate, b.Gate}, Name: BothGates},
		{Work: Commits, To: []string{a.Gate, b.Gate}, Name: BothGates, Brief: true},
		{Work: Commits, To: []string{a.Database, b.Database}, Name: BothDatabases},
	}
	for _, h := range p.Hosts {
		for _, work := range []Work{Commits, Reads} {
			list = append(list,
				&Client{Work: work, To: []string{h.Gate}, Name: GateOf(h)},
				&Client{Work: work, To: []string{h.Gate}, Name: GateOf(h), Brief: true},
				&Client{Work: work, To: []string{h.Database}, Name: h.Name})
		}
	}
	return list
}

// Writers returns three multi-host clients, one using libpq, and for each host a local and a remote client that
// write to it regardless of its role.
func (p *Pair) Writers() []*Client {
	a, b := p.Hosts[0].Database, p.Hosts[1].Database
	list := []*Client{
		{Work: Commits, To: []string{a, b}, Name: BothDatabases, Libpq: true},
		{Work: Commits, To: []string{a, b}, Name: BothDatabases},
		{Work: Commits, To: []string{b, a}, Name: BothDatabases},
	}
	for _, h := range p.Hosts {
		for _, place := range []Place{{}, {On: h}} {
			list = append(list, &Client{Place: place, Work: Commits, To: []string{h.Database}, Name: h.Name})
		}
	}
	return list
}

// PerHostWriters returns one client per host that writes to it regardless of its role, to detect split brain. They work
// with any engine.
func (p *Pair) PerHostWriters() []*Client {
	var list []*Client
	for _, h := range p.AllHosts() {
		list = append(list, &Client{Work: Commits, To: []string{h.Database}, Name: h.Name})
	}
	return list
}

// Direct reports whether the client connects to a single host's database.
func (c *Client) Direct() bool { return len(c.To) == 1 && !c.ByGate() && c.Name != ByAddress }

// The targets of GateClients, other than hosts.
const (
	BothGates     = "both gates"
	BothDatabases = "both databases"
)

// GateOf names the gate of a host.
func GateOf(h *Host) string { return gatePrefix + h.Name }

const gatePrefix = "gate of "

// ByGate reports whether the client connects to gates only.
func (c *Client) ByGate() bool { return c.Name == BothGates || strings.HasPrefix(c.Name, gatePrefix) }

// Run creates the clients' table on the primary and starts the clients.
func (p *Pair) Run(ctx context.Context, primary *Host, clients []*Client) (*Clients, error) {
	if err := p.clientsTable(ctx, primary); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	all := &Clients{pair: p, cancel: cancel, refusals: map[*Client]int{}, inFlight: map[string]*atomic.Int32{}}
	for _, one := range clients {
		all.inFlight[one.Name] = new(atomic.Int32)
	}
	for _, one := range clients {
		one.outside = primary.fleet.outside
		all.ended.Go(func() { all.runClient(ctx, one) })
	}
	return all, nil
}

// clientsTable creates the table that clients write to. A busy host may not answer at once.
func (p *Pair) clientsTable(ctx context.Context, primary *Host) error {
	var err error
	end := time.Now().Add(10 * time.Second)
	for ; time.Now().Before(end) && ctx.Err() == nil; _ = clock.Sleep(ctx, retryDelay) {
		var c conn
		if c, err = primary.engine.connect(ctx); err != nil {
			continue
		}
		err = c.insertRow(ctx, p.rows.Add(1))
		c.close()
		if err == nil {
			return nil
		}
	}
	return fmt.Errorf("create the clients' table at %s: %w", primary.Name, errors.Join(err, ctx.Err()))
}

// Stop stops the clients.
func (c *Clients) Stop() {
	c.cancel()
	c.ended.Wait()
}

// Pause keeps the clients from sending statements until Resume. Their sessions stay open.
func (c *Clients) Pause() { c.paused.Store(true) }

// Resume undoes Pause.
func (c *Clients) Resume() { c.paused.Store(false) }

// InFlight returns how many statements await a response from a host that has direct clients.
func (c *Clients) InFlight(h *Host) int { return int(c.inFlight[h.Name].Load()) }

// beginStatement waits for the end of a pause. It counts the statement first, so that none is sent after InFlight has
// returned 0 during a pause.
func (c *Clients) beginStatement(ctx context.Context, client *Client) {
	count := c.inFlight[client.Name]
	for count.Add(1); c.paused.Load() && ctx.Err() == nil; count.Add(1) {
		count.Add(-1)
		_ = clock.Sleep(ctx, retryDelay)
	}
}

// session is one connection of a client.
type session struct {
	busy   atomic.Pointer[time.Time] // when a blocked session is parked; nil: not blocked
	parked atomic.Bool               // replaced by another session; closes after the pending response
	ended  chan struct{}
}

// runClient keeps one session active and opens another whenever it blocks for too long.
func (c *Clients) runClient(ctx context.Context, client *Client) {
	var waiting atomic.Int32
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	open := func() *session {
		s := &session{ended: make(chan struct{})}
		waiting.Add(1)
		c.ended.Go(func() {
			defer waiting.Add(-1)
			defer close(s.ended)
			c.runSession(ctx, client, s)
		})
		return s
	}
	s := open()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.ended:
			s = open()
		case <-ticker.C:
			until := s.busy.Load()
			if until != nil && time.Now().After(*until) && waiting.Load() < maxSessions {
				s.parked.Store(true)
				s = open()
			}
		}
	}
}

// runSession runs one session until it closes.
func (c *Clients) runSession(ctx context.Context, client *Client, s *session) {
	loss := Loss{Client: client, Began: time.Now()}
	err := c.runStatements(ctx, client, s, &loss)
	if ctx.Err() != nil || err == nil {
		return
	}
	loss.At, loss.Why = time.Now(), err.Error()
	c.mu.Lock()
	c.losses = append(c.losses, loss)
	c.mu.Unlock()
	if !s.parked.Load() {
		_ = clock.Sleep(ctx, retryDelay)
	}
}

// runStatements connects and runs statements. It returns nil if the client closed the session itself.
func (c *Clients) runStatements(ctx context.Context, client *Client, s *session, loss *Loss) error {
	trying := time.Now().Add(answerTimeout)
	if len(client.To) > 1 {
		trying = trying.Add(time.Duration(len(client.To)) * multiHostTimeout)
	}
	s.busy.Store(&trying)
	conn, err := c.connect(ctx, client)
	if err != nil {
		return err
	}
	defer conn.close()
	// A session that connects late sends one statement even if it is parked by then: a resumed old primary must
	// not answer it.
	for first := true; ctx.Err() == nil && (first || !s.parked.Load()); first = false {
		c.beginStatement(ctx, client)
		sent := time.Now()
		until := sent.Add(answerTimeout)
		s.busy.Store(&until)
		a, err := c.runStatement(ctx, conn, client)
		c.inFlight[client.Name].Add(-1)
		s.busy.Store(nil)
		if errors.Is(err, errRefused) {
			// A mirror rejects a commit but keeps the session open.
			loss.Primary = false
			c.countRefusal(client)
			_ = clock.Sleep(ctx, retryDelay)
			continue
		}
		if err != nil {
			return err
		}
		a.Client, a.Sent, a.At = client, sent, time.Now()
		c.mu.Lock()
		c.answers = append(c.answers, a)
		c.mu.Unlock()
		loss.Answers++
		loss.Primary = a.Primary
		_ = clock.Sleep(ctx, statementInterval)
		if client.Brief {
			return nil
		}
	}
	return nil
}

// countRefusal counts a rejected statement that left the session open.
func (c *Clients) countRefusal(client *Client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refusals[client]++
}

// Refusals returns how many of the client's statements were rejected without closing the session, as on a mirror.
func (c *Clients) Refusals(client *Client) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.refusals[client]
}

// connect opens a session to the client's addresses or, if the engine has no queryKit, to the host that it names.
func (c *Clients) connect(ctx context.Context, client *Client) (closer, error) {
	for _, h := range c.pair.AllHosts() {
		if k, ok := h.engine.(queryKit); ok {
			return k.openSession(ctx, client)
		}
		if h.Name == client.Name {
			return h.engine.connect(ctx)
		}
	}
	return nil, fmt.Errorf("a client of %s needs an engine whose servers identify themselves", client.Name)
}

// runStatement runs one statement. The data directory identifies the server, even behind a gate.
func (c *Clients) runStatement(ctx context.Context, with closer, client *Client) (Answer, error) {
	a := Answer{}
	conn, ok := with.(queryConn)
	if !ok {
		a.Row, a.Host, a.Primary = c.pair.rows.Add(1), client.Name, true
		if s, ok := with.(multiDatabaseConn); ok {
			a.Database, a.Host = s.databaseOf(a.Row), s.hostOf(a.Row)
		}
		return a, with.(rowWriter).insertRow(ctx, a.Row)
	}
	kit := c.pair.Hosts[0].engine.(queryKit)
	sql := kit.probeSQL()
	if client.Work == Commits {
		a.Row = c.pair.rows.Add(1)
		sql = kit.insertSQL(a.Row)
	}
	row, err := conn.queryRow(ctx, sql)
	if err != nil {
		return Answer{}, err
	}
	if len(row) != 2 {
		return Answer{}, fmt.Errorf("unexpected answer %q to %q", row, sql)
	}
	a.Primary = row[0] == "f"
	for _, h := range c.pair.AllHosts() {
		if strings.HasPrefix(row[1], h.dir+string(filepath.Separator)) {
			a.Host = h.Name
		}
	}
	if a.Host == "" {
		return Answer{}, fmt.Errorf("an unknown server answered: data directory %s", row[1])
	}
	return a, nil
}

// closer is an open session: a queryConn or a conn.
type closer interface{ close() }

// rowWriter is the part of a conn by which clients write.
type rowWriter interface {
	insertRow(ctx context.Context, row int64) error
}

// multiDatabaseConn is a connection whose rows go to several databases of the pair.
type multiDatabaseConn interface {
	databaseOf(row int64) int
	// hostOf is the host whose server gets the row; behind a gate that may be the partner.
	hostOf(row int64) string
}
