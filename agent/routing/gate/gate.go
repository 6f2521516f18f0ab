package gate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/agent/lease"
)

// Options configure a Gate.
type Options struct {
	// Instance names the database instance in logs, metrics and toward the partner's gate.
	Instance string
	// Allow lists the networks from which clients may connect. If it is empty, all are allowed.
	Allow []netip.Prefix
	// MaxConnections limits the number of clients, including waiting ones. 0 means no limit.
	MaxConnections int
	// Wait is how long a new connection waits for a primary. At least one connection attempt is made, so a client
	// is connected or refused within Wait plus two seconds.
	Wait time.Duration
	// ProxyProtocol sends the client's address to the local database (PROXY protocol, version 2).
	ProxyProtocol bool
	// Database is where the local database listens (host:port).
	Database string
	// HostAddresses returns the addresses that this host advertises, without blocking. The database sees one of them
	// instead of loopback when the client is on another machine. It is nil if no login depends on the address.
	HostAddresses func() []netip.Addr
	// CheckSource, if set beside HostAddresses, is called before the gate connects from source for a client on another
	// machine. ErrLendsLogin refuses the client, and any other error makes it wait.
	CheckSource func(ctx context.Context, source, client netip.Addr) error
	// Clock reads the host's boot-time clock. It is called before every transfer, from several goroutines.
	Clock func() lease.Instant
	// Logger receives refusals and lease expiries. It may be nil.
	Logger *slog.Logger
	// Registerer holds the gate's metrics while Serve runs. It may be nil.
	Registerer prometheus.Registerer
	// Dial opens a TCP connection; nil selects the default dialer. Shutdown waits for it, so it must return when
	// ctx is canceled.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Threads is the number of forwarding threads on Linux; 0: half of GOMAXPROCS, at most four. GOMAXPROCS should
	// be twice the number of CPUs: see maxThreads.
	Threads int
	// KeepSessions, if set, is called on Linux when Serve ends. The file holds the established sessions for
	// InheritSessions, and is closed after the call. When its last copy is closed, the sessions in it are reset.
	KeepSessions func(*os.File) error
}

// maxThreads caps the default thread count. An agent may have several gates, and one thread forwards 50,000 small
// messages or a gigabyte per second.
//
// A thread waiting for events holds a P of the Go scheduler. If no P is idle, the scheduler retakes it each time,
// which costs more than forwarding a message, and the rest of the agent, including heartbeats, has to wait. So
// GOMAXPROCS should exceed the thread count; spare Ps are cheap.
const maxThreads = 4

// Gate forwards connections to the primary, once Serve and Route have been called.
type Gate struct {
	o     Options
	limit limiter
	m     *metrics

	mu        sync.Mutex // never held across a blocking call
	route     Route
	active    *activeRoute  // the route for new connections; nil: they wait
	changed   chan struct{} // closed when the active route changes
	carriers  []carrier     // while Serve runs
	suspended []session     // inherited and not yet resumed, or about to be passed on

	wake        chan struct{}   // notifies watchExpiry that the lease may expire earlier
	next        atomic.Uint64   // round-robin counter for carriers
	clients     atomic.Int64    // open client connections, including waiting ones
	waiting     atomic.Int64    // clients that have no connection to a database yet
	relayCounts [2]atomic.Int64 // relays by destination
	cuts        atomic.Uint64
	admits      sync.WaitGroup // goroutines of admitClient
}

// New creates a gate without starting it.
func New(o Options) *Gate {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Dial == nil {
		o.Dial = dialTCP
	}
	if o.Threads == 0 {
		o.Threads = min(max(runtime.GOMAXPROCS(0)/2, 1), maxThreads)
	}
	g := &Gate{
		o: o, changed: make(chan struct{}), wake: make(chan struct{}, 1),
		limit: limiter{clock: o.Clock, last: map[string]*lastLine{}},
	}
	g.m = newMetrics(g)
	return g
}

// Serve accepts clients until ctx is done, then resets all connections or passes them to Options.KeepSessions, and
// returns nil. If it stops for another reason, it returns an error. It closes the listener. A gate serves one listener
// at a time.
func (g *Gate) Serve(ctx context.Context, l net.Listener) error {
	defer l.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	unregister, err := g.m.register(g.o.Registerer, g.o.Instance)
	if err != nil {
		return fmt.Errorf("gate of %s: register its metrics: %w", g.o.Instance, err)
	}
	defer unregister()
	if err := g.startCarriers(); err != nil {
		return fmt.Errorf("gate of %s: %w", g.o.Instance, err)
	}
	var own sync.WaitGroup
	own.Go(func() { g.watchExpiry(ctx) })
	own.Go(func() {
		<-ctx.Done()
		_ = l.Close()
	})
	admitting, stopAdmitting := context.WithCancel(context.WithoutCancel(ctx))
	defer stopAdmitting()
	err = g.acceptLoop(ctx, l, func(c net.Conn) { g.startAdmission(admitting, c) })
	cancel()
	own.Wait()
	g.finishAdmissions(stopAdmitting)
	g.stopCarriers()
	if err := g.passSessions(); err != nil {
		g.o.Logger.WarnContext(ctx, "the gate could not keep its sessions for the next agent; they are reset", "error", err)
	}
	if err != nil {
		return fmt.Errorf("gate of %s: accept clients: %w", g.o.Instance, err)
	}
	return nil
}

// admissionTimeout is how long a stopping gate goes on connecting the clients that it has accepted. The time is taken
// from the lease within which the agent must restart.
const admissionTimeout = 100 * time.Millisecond

// finishAdmissions waits until every accepted client is connected or refused.
func (g *Gate) finishAdmissions(cancel func()) {
	if g.o.KeepSessions == nil {
		cancel()
	}
	defer time.AfterFunc(admissionTimeout, cancel).Stop()
	g.admits.Wait()
}

func (g *Gate) startCarriers() error {
	carriers, err := newCarriers(g)
	if err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.carriers != nil {
		stopAll(carriers)
		return errors.New("it serves another listener already")
	}
	g.carriers = carriers
	return nil
}

// stopCarriers resets or suspends all connections and stops the carriers.
func (g *Gate) stopCarriers() {
	g.mu.Lock()
	carriers := g.carriers
	g.carriers = nil
	g.mu.Unlock()
	stopAll(carriers)
}

// Backoff after a failed accept. File descriptors may be exhausted until other connections close.
const (
	minAcceptDelay = 10 * time.Millisecond
	maxAcceptDelay = time.Second
)

// acceptLoop runs until ctx ends. It fails if the listener is closed externally.
func (g *Gate) acceptLoop(ctx context.Context, l net.Listener, admit func(net.Conn)) error {
	pause := minAcceptDelay
	for {
		c, err := l.Accept()
		switch {
		case err == nil:
			pause = minAcceptDelay
			admit(c)
			continue
		case ctx.Err() != nil:
			return nil //nolint:nilerr // a requested shutdown
		case errors.Is(err, net.ErrClosed):
			return err
		}
		g.warnLimited(ctx, "accept", "the gate cannot accept a client; retrying", "error", err)
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
		pause = min(2*pause, maxAcceptDelay)
	}
}

// startAdmission starts to admit a client, if there is room for it.
func (g *Gate) startAdmission(ctx context.Context, c net.Conn) {
	g.m.accepted.Inc()
	if n := g.clients.Add(1); g.o.MaxConnections > 0 && n > int64(g.o.MaxConnections) {
		g.clients.Add(-1)
		g.m.refused.WithLabelValues(refusedFull).Inc()
		g.warnLimited(ctx, refusedFull, "the gate is full: a client was refused; raise gate.max_connections or find who "+
			"leaves connections open", "client", c.RemoteAddr(), "max_connections", g.o.MaxConnections)
		resetConn(c)
		return
	}
	g.admits.Go(func() { g.admitClient(ctx, c) })
}

// startRelay hands a connected client to a carrier.
func (g *Gate) startRelay(p *relay) {
	g.relayCounts[p.route.destination()].Add(1)
	g.mu.Lock()
	carriers := g.carriers
	g.mu.Unlock()
	// The last carrier is the fallback.
	first := int(g.next.Add(1) % uint64(max(len(carriers)-1, 1)))
	if !carriers[first].startRelay(p) {
		carriers[len(carriers)-1].startRelay(p)
	}
}

// relayEnded is called once per relay by its carrier, after both sockets are closed.
func (g *Gate) relayEnded(p *relay, cut bool) {
	g.relayCounts[p.route.destination()].Add(-1)
	g.clients.Add(-1)
	if cut {
		g.cuts.Add(1)
	}
}

// resetConn closes a connection with a TCP reset, so that the peer never sees a clean EOF.
func resetConn(c net.Conn) {
	if tcp, ok := c.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
	_ = c.Close()
}
