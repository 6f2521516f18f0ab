package mirroring

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

const (
	// ping and second make the fake instances ten times as quick as SQL Server.
	ping   = 50 * time.Millisecond
	second = 100 * time.Millisecond
	// partnerTimeout is PARTNER TIMEOUT, 3 s here, so that a brief machine pause does not disconnect the partners.
	partnerTimeout = 30
	// lease is the pair's lease in these tests.
	lease = 3 * time.Second
)

// TestMain sets the fakes' password once, so that the tests, which mostly wait, can run in parallel.
func TestMain(m *testing.M) {
	if err := os.Setenv("FAKE_PASSWORD", "fake"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// host is an instance and the engine that drives it.
type host struct {
	name     string
	instance *sqlservertest.Instance
	service  *inProcess
	cfg      sqlserver.Config
	engine   *Engine
	partner  *host
	admin    *sql.Conn // outlives a change of the password

	stop    context.CancelFunc
	pollers sync.WaitGroup
	mu      sync.Mutex
	seen    engine.State
	err     error
}

// inProcess is the service of an instance that runs in the test's process.
type inProcess struct {
	t         *testing.T
	instance  *sqlservertest.Instance
	exits     chan engine.Exit
	starting  func() // called within Start, before the instance starts
	afterKill func() // called within Kill, after the instance has ended

	mu      sync.Mutex
	runs    int
	running bool
	kills   int
	gate    string
	denied  error  // why the process cannot be killed
	looking func() // called at the start of Look
}

func (p *inProcess) deny(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.denied = err
}

func (p *inProcess) CheckControl(context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.denied
}

func (p *inProcess) setLooking(hook func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.looking = hook
}

func (p *inProcess) Look(context.Context) (service.Process, error) {
	p.mu.Lock()
	hook := p.looking
	p.mu.Unlock()
	if hook != nil {
		hook()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return service.Process{PID: 1, Run: fmt.Sprintf("run-%d", p.runs), Running: p.running}, nil
}

func (p *inProcess) Start(ctx context.Context) error {
	if p.starting != nil {
		p.starting()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.running {
		if err := p.instance.Again(ctx); err != nil {
			return err
		}
		p.runs++
		p.running = true
	}
	return nil
}

func (p *inProcess) Stop(context.Context) error {
	p.end()
	return nil
}

func (p *inProcess) Kill(ctx context.Context) error {
	if err := p.CheckControl(ctx); err != nil {
		return err
	}
	p.mu.Lock()
	p.kills++
	p.mu.Unlock()
	p.end()
	if p.afterKill != nil {
		p.afterKill()
	}
	return nil
}

func (p *inProcess) end() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	ran := p.running
	p.running = false
	p.instance.Crash()
	return ran
}

func (p *inProcess) killed() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.kills
}

func (p *inProcess) Exits() <-chan engine.Exit { return p.exits }

func (p *inProcess) RestartGate(context.Context) (string, error) { return p.gate, nil }

func (p *inProcess) Close() error { return nil }

// crash simulates an unexpected exit.
func (p *inProcess) crash() {
	run, _ := p.Look(context.Background())
	if p.end() {
		p.exits <- engine.Exit{Run: run.Run, Reason: "killed"}
	}
}

// newHost starts an instance and its engine.
func newHost(t *testing.T, name string, options sqlservertest.Options) *host {
	t.Helper()
	options.Name, options.Ping, options.Second = name, ping, second
	h := &host{name: name, instance: sqlservertest.Start(t, options)}
	h.service = &inProcess{
		t: t, instance: h.instance, exits: make(chan engine.Exit, 8), running: true, runs: 1,
	}
	h.cfg = sqlserver.Default()
	h.cfg.Listen, h.cfg.User, h.cfg.PasswordEnv = h.instance.Address(), "sa", "FAKE_PASSWORD"
	h.cfg.StateFile = filepath.Join(t.TempDir(), name+".sqlserver")
	h.cfg.Target.Recovery = 10 * time.Second
	return h
}

// setMaxProofAge takes the lock, because Open has already begun to watch the process.
func (e *Engine) setMaxProofAge(age time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.maxProofAge = age
}

// startEngine starts the engine and polls continuously, as an agent does.
func (h *host) startEngine(t *testing.T) {
	t.Helper()
	level := slog.LevelWarn
	if testing.Verbose() {
		level = slog.LevelInfo
	}
	logger := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: level})).With("host", h.name)
	e, err := Open(sqlserver.NewInstance(h.cfg, h.service, logger))
	if err != nil {
		t.Fatal(err)
	}
	e.Settle = 500 * time.Millisecond
	e.fenceCheckTimeout = time.Second // The tests check that the query is sent, not how fast a busy machine responds.
	e.setMaxProofAge(lease)           // TestExitRecord covers the age of the last poll.
	h.engine = e
	h.seen, h.err = engine.State{}, errors.New("no poll yet")
	ctx, stop := context.WithCancel(t.Context())
	h.stop = stop
	h.pollers.Go(func() {
		for clock.Sleep(ctx, 20*time.Millisecond) == nil {
			pollCtx, cancel := context.WithTimeout(ctx, time.Second)
			st, err := e.Observe(pollCtx)
			cancel()
			h.mu.Lock()
			h.seen, h.err = st, err
			h.mu.Unlock()
		}
	})
}

// stopEngine closes the engine and leaves the instance running, as when the agent stops or crashes.
func (h *host) stopEngine(t *testing.T) {
	t.Helper()
	if h.engine == nil {
		return
	}
	h.stop()
	h.pollers.Wait()
	if err := h.engine.Close(); err != nil {
		t.Error(err)
	}
	h.engine = nil
}

// startPair starts two hosts with mirrored databases, the first principal, and their engines.
func startPair(t *testing.T, databases ...string) (a, b *host) {
	t.Helper()
	return pairWith(t, model.MirroringBehavior{}, databases...)
}

func pairWith(t *testing.T, behavior model.MirroringBehavior, databases ...string) (a, b *host) {
	t.Helper()
	a, b = hostsWith(t, behavior)
	sqlservertest.Mirror(t, databases, a.instance, b.instance, nil, partnerTimeout)
	a.cfg.Databases, b.cfg.Databases = databases, databases
	a.startEngine(t)
	b.startEngine(t)
	return a, b
}

// startHosts starts two hosts, with nothing mirrored and no engines.
func startHosts(t *testing.T) (a, b *host) {
	t.Helper()
	return hostsWith(t, model.MirroringBehavior{})
}

func hostsWith(t *testing.T, behavior model.MirroringBehavior) (a, b *host) {
	t.Helper()
	options := sqlservertest.Options{Behavior: model.Behavior{MirroringBehavior: behavior}}
	a, b = newHost(t, "a", options), newHost(t, "b", options)
	a.partner, b.partner = b, a
	t.Cleanup(func() {
		a.stopEngine(t)
		b.stopEngine(t)
	})
	return a, b
}

// startArmedPair starts a pair whose primary holds commits.
func startArmedPair(t *testing.T, databases ...string) (a, b *host) {
	t.Helper()
	return armedWith(t, model.MirroringBehavior{}, databases...)
}

func armedWith(t *testing.T, behavior model.MirroringBehavior, databases ...string) (a, b *host) {
	t.Helper()
	a, b = pairWith(t, behavior, databases...)
	armPair(t, a, b)
	return a, b
}

func armPair(t *testing.T, a, b *host) {
	t.Helper()
	a.mustCall(t, "promote")
	b.mustCall(t, "follow")
	a.mustCall(t, "hold")
	a.waitUntil(t, "holds commits", func(s engine.State) bool { return s.Commits == engine.CommitsHeld })
	b.waitUntil(t, "can be promoted", func(s engine.State) bool { return s.Promotable && s.Following })
}

// asPeer returns the peer description that an agent passes to its engine.
func (h *host) asPeer() engine.Peer {
	return engine.Peer{Pair: "lync", Host: h.partner.name, Address: h.partner.instance.Address(), Lease: lease}
}

// callEngine runs the named engine call.
func (h *host) callEngine(t *testing.T, what string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	switch what {
	case "promote":
		return h.engine.Promote(ctx, h.asPeer())
	case "follow":
		return h.engine.Follow(ctx, h.asPeer(), nil)
	case "hold":
		return h.engine.HoldCommits(ctx, h.asPeer())
	case "release":
		return h.engine.ReleaseCommits(ctx)
	case "hand over":
		got, err := h.engine.HandOver(ctx, h.asPeer())
		if err == nil && !got.MirrorHasEverything {
			err = errors.New("the mirror lacks commits after the handover")
		}
		return err
	case "stop":
		return h.engine.Stop(ctx)
	case "fence":
		return h.engine.Fence(ctx)
	case "let go":
		return h.engine.LetGo(ctx)
	default:
		t.Fatalf("do %q", what)
		return nil
	}
}

func (h *host) mustCall(t *testing.T, what string) {
	t.Helper()
	if err := h.callEngine(t, what); err != nil {
		t.Fatalf("%s: %v", h.name, err)
	}
}

// mustFail runs an engine call, which must fail with the given texts.
func (h *host) mustFail(t *testing.T, what string, want ...string) {
	t.Helper()
	err := h.callEngine(t, what)
	if err == nil {
		t.Fatalf("%s: %s has succeeded", h.name, what)
	}
	for _, w := range want {
		if !strings.Contains(err.Error(), w) {
			t.Fatalf("%s: %s returned %q, want %q in it", h.name, what, err, w)
		}
	}
}

// observeState returns the result of a new poll.
func (h *host) observeState(t *testing.T) engine.State {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	s, err := h.engine.Observe(ctx)
	if err != nil {
		t.Fatalf("%s: %v", h.name, err)
	}
	return s
}

// waitUntil polls until a condition holds.
func (h *host) waitUntil(t *testing.T, what string, is func(engine.State) bool) engine.State {
	t.Helper()
	var last engine.State
	sqlservertest.Eventually(t, h.name+" "+what, func() (bool, string) {
		h.mu.Lock()
		defer h.mu.Unlock()
		last = h.seen
		return h.err == nil && is(h.seen), fmt.Sprintf("%+v %v", h.seen, h.err)
	})
	return last
}

// roles returns the roles and states of the databases, as the instance has them: "a P SYNCHRONIZED, b M SYNCHRONIZED".
func (h *host) roles() string {
	var list []string
	for _, m := range h.instance.Model().Mirroring() {
		if m.GUID != "" {
			list = append(list, fmt.Sprintf("%s %.1s %s", m.Database, m.RoleDesc, m.Desc))
		}
	}
	slices.Sort(list)
	return strings.Join(list, ", ")
}

// awaitRoles waits for roles.
func (h *host) awaitRoles(t *testing.T, want string) {
	t.Helper()
	sqlservertest.Eventually(t, h.name+" becomes "+want, func() (bool, string) {
		got := h.roles()
		return got == want, got
	})
}

// client writes rows to a database and records the acknowledged ones.
type client struct {
	db    *sql.DB
	mu    sync.Mutex
	acked []string
	n     int
}

func (h *host) newClient(t *testing.T, database string) *client {
	t.Helper()
	return &client{db: h.instance.DB(t, database)}
}

// writeRow writes one row and reports whether it was acknowledged.
func (c *client) writeRow(ctx context.Context) error {
	c.mu.Lock()
	c.n++
	value := fmt.Sprintf("row %d", c.n)
	c.mu.Unlock()
	if _, err := c.db.ExecContext(ctx, "INSERT INTO t VALUES (@p1)", value); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.acked = append(c.acked, value)
	return nil
}

// endUnderLoad stops the host's agent while a client writes. The client then stops, as if fenced; the instance
// keeps running.
func (h *host) endUnderLoad(t *testing.T, database string) *client {
	t.Helper()
	c := h.newClient(t, database)
	stop := c.startLoad(t)
	c.awaitRows(t, 10)
	h.stopEngine(t)
	stop()
	return c
}

// startLoad writes until the returned function is called, or the server exits.
func (c *client) startLoad(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for c.writeRow(ctx) == nil {
		}
	})
	return func() {
		cancel()
		writer.Wait()
	}
}

// awaitRows waits until at least n rows were acknowledged.
func (c *client) awaitRows(t *testing.T, n int) {
	t.Helper()
	sqlservertest.Eventually(t, "rows are acknowledged", func() (bool, string) {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.acked) >= n, fmt.Sprint(len(c.acked))
	})
}

// mustHave checks that every acknowledged row is on a host.
func (c *client) mustHave(t *testing.T, on *host, database string) {
	t.Helper()
	rows, err := on.instance.DB(t, database).QueryContext(t.Context(), "SELECT v FROM t")
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	there := map[string]bool{}
	for rows.Next() {
		var v string
		if err := rows.Scan(&v); err != nil {
			t.Fatal(err)
		}
		there[v] = true
	}
	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, v := range c.acked {
		if !there[v] {
			t.Errorf("%s of %d was acknowledged, and %s does not have it", v, len(c.acked), on.name)
		}
	}
}
