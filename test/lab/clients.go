package lab

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/workload"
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
	Commits Work = iota // the transactions of the workload, one after the other
	Reads               // only its reads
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
	Plain bool     // it only appends, so that each of its requests is one short commit
	// Pooled keeps it from opening another session while a statement is slow, as the limit of a pool does.
	Pooled bool
	// Timeout is when it cancels a statement, as a driver does; 0: never. It excludes Libpq.
	Timeout time.Duration
	// Interval is the pause between its statements; 0: 5 ms.
	Interval time.Duration

	outside *namespace // set when it runs
}

func (c *Client) answerTimeout() time.Duration {
	if c.Pooled {
		return time.Hour
	}
	return answerTimeout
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
	pair    *Pair
	fleet   *Fleet
	dialect *workload.Dialect // nil: the clients only insert rows
	cancel  context.CancelFunc
	ended   sync.WaitGroup

	hostNames []string // at the start

	paused   atomic.Bool
	inFlight map[string]*atomic.Int32 // statements, by Client.Name

	mu       sync.Mutex
	answers  []Answer
	losses   []Loss
	refusals map[*Client]int
	history  check.History
	events   []*witnessv1.Event // the first precedes the run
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

// Run installs the workload on the primary and starts the clients. [Clients.Check] judges what they have seen.
func (p *Pair) Run(ctx context.Context, primary *Host, clients []*Client) (*Clients, error) {
	all := &Clients{
		pair: p, fleet: primary.fleet, dialect: workload.For(primary.fleet.opts.Engine), refusals: map[*Client]int{},
		inFlight: map[string]*atomic.Int32{},
	}
	for _, h := range p.AllHosts() {
		all.hostNames = append(all.hostNames, h.Name)
	}
	if err := all.beginHistory(ctx, primary); err != nil {
		return nil, err
	}
	ctx, all.cancel = context.WithCancel(ctx)
	if len(p.Replicas()) > 0 && all.dialect != nil {
		for _, h := range p.AllHosts() {
			all.ended.Go(func() { all.recordLags(ctx, h) })
		}
	}
	for _, one := range clients {
		all.inFlight[one.Name] = new(atomic.Int32)
	}
	for _, one := range clients {
		one.outside = primary.fleet.outside
		all.ended.Go(func() { all.runClient(ctx, one) })
	}
	return all, nil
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
		_ = clock.Sleep(ctx, max(retryDelay, client.Interval))
	}
}

// runStatements connects and runs statements. It returns nil if the client closed the session itself.
func (c *Clients) runStatements(ctx context.Context, client *Client, s *session, loss *Loss) error {
	trying := time.Now().Add(answerTimeout)
	if len(client.To) > 1 {
		trying = trying.Add(time.Duration(len(client.To)) * multiHostTimeout)
	}
	s.busy.Store(&trying)
	run, disconnect, err := c.connect(ctx, client)
	if err != nil {
		return err
	}
	defer disconnect()
	// A session that connects late sends one statement even if it is parked by then: a resumed old primary must
	// not answer it.
	for first := true; ctx.Err() == nil && (first || !s.parked.Load()); first = false {
		c.beginStatement(ctx, client)
		s.busy.Store(new(time.Now().Add(client.answerTimeout())))
		op := c.nextOp(client)
		err := run(&op)
		c.recordOp(client, op)
		c.inFlight[client.Name].Add(-1)
		s.busy.Store(nil)
		interval := cmp.Or(client.Interval, statementInterval)
		if op.Outcome == workload.Refused {
			loss.Primary = false
			_ = clock.Sleep(ctx, max(interval, retryDelay))
			continue
		}
		if err != nil {
			return err
		}
		loss.Answers++
		loss.Primary = !op.Standby
		_ = clock.Sleep(ctx, interval)
		if client.Brief {
			return nil
		}
	}
	return nil
}

func (c *Clients) nextOp(client *Client) workload.Op {
	switch id := c.pair.rows.Add(1); {
	case c.dialect == nil:
		return workload.Op{Kind: workload.Insert, ID: id}
	case client.Work == Reads:
		return workload.NewOp(workload.Read, id)
	case client.Plain:
		return workload.NewOp(workload.Append, id)
	default:
		return workload.NewOp(workload.KindOf(id), id)
	}
}

// recordOp adds a transaction to the history. The answers of a writer are only its commits.
func (c *Clients) recordOp(client *Client, op workload.Op) {
	c.mu.Lock()
	defer c.mu.Unlock()
	op.Client = client.Name
	if client.Direct() && slices.Contains(c.hostNames, client.Name) {
		op.Target = client.Name
	}
	c.history.Ops = append(c.history.Ops, op)
	switch {
	case op.Outcome == workload.Refused:
		c.refusals[client]++
	case op.IsAcknowledged(), op.Outcome == workload.OK && client.Work == Reads:
		c.answers = append(c.answers, Answer{
			Client: client, Host: op.Host, Primary: !op.Standby, Row: op.ID, Database: op.Database, Sent: op.Start, At: op.End,
		})
	}
}

// Refusals returns how many of the client's statements were rejected without closing the session, as on a mirror.
func (c *Clients) Refusals(client *Client) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.refusals[client]
}

// connect opens a session to the client's addresses or, if the engine has no queryKit, to the host that it names.
func (c *Clients) connect(ctx context.Context, client *Client) (run func(*workload.Op) error, end func(), err error) {
	hosts := c.pair.AllHosts()
	if k, ok := hosts[0].engine.(queryKit); ok {
		s, err := k.openSession(ctx, client)
		if err != nil {
			return nil, nil, err
		}
		return func(op *workload.Op) error {
			err := c.dialect.Run(ctx, s, op, client.Timeout)
			// Each host's directory is named after it.
			op.Host, _, _ = strings.Cut(strings.TrimPrefix(op.Host, c.fleet.dir+"/"), "/")
			if hosts[0].hasRoot() && client.Direct() { // such hosts may have the same paths
				op.Host = client.Name
			}
			return err
		}, s.Close, nil
	}
	i := slices.IndexFunc(hosts, func(h *Host) bool { return h.Name == client.Name })
	if i < 0 {
		return nil, nil, fmt.Errorf("a client of %s needs an engine whose servers identify themselves", client.Name)
	}
	conn, err := hosts[i].engine.(rowKit).connect(ctx)
	if err != nil {
		return nil, nil, err
	}
	return func(op *workload.Op) error {
		op.Start, op.Host = time.Now(), client.Name
		if s, ok := conn.(multiDatabaseConn); ok {
			op.Database, op.Host = s.databaseOf(op.ID), s.hostOf(op.ID)
		}
		err := conn.insertRow(ctx, op.ID)
		op.Finish(err)
		return err
	}, conn.close, nil
}

// multiDatabaseConn is a connection whose rows go to several databases of the pair.
type multiDatabaseConn interface {
	databaseOf(row int64) int
	// hostOf is the host whose server gets the row; behind a gate that may be the partner.
	hostOf(row int64) string
}
