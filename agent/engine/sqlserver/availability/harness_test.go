package availability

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
	"sync/atomic"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

const groupName = "lync"

// process is the service of an in-process instance.
type process struct {
	t          *testing.T
	instance   *sqlservertest.Instance
	exits      chan engine.Exit
	dependents atomic.Int32 // how often they were started
	afterKill  func()       // called within Kill, after the instance has ended

	mu     sync.Mutex
	run    int
	killed int
}

func (p *process) isRunning() bool {
	select {
	case <-p.instance.Ended():
		return false
	default:
		return true
	}
}

func (p *process) name() string { return fmt.Sprintf("%s-%d", p.instance.Name(), p.run) }

func (p *process) Look(context.Context) (service.Process, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return service.Process{PID: 1, Run: p.name(), Running: p.isRunning()}, nil
}

func (p *process) Start(ctx context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isRunning() {
		p.run++
		if err := p.instance.Again(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (p *process) Stop(ctx context.Context) error { return p.Kill(ctx) }

func (p *process) Kill(context.Context) error {
	if p.afterKill != nil {
		defer p.afterKill()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isRunning() {
		p.killed++
		p.instance.Crash()
	}
	return nil
}

func (p *process) killCount() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.killed
}

// crash simulates an unexpected exit.
func (p *process) crash() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.instance.Crash()
	p.exits <- engine.Exit{Run: p.name(), Reason: "crash"}
}

func (p *process) StartDependents(context.Context) error {
	p.dependents.Add(1)
	return nil
}

func (p *process) Exits() <-chan engine.Exit                   { return p.exits }
func (p *process) RestartGate(context.Context) (string, error) { return "", nil }
func (p *process) Close() error                                { return nil }

// TestMain sets the fakes' password once, so that the tests, which mostly wait, can run in parallel.
func TestMain(m *testing.M) {
	if err := os.Setenv("FAKE_PASSWORD", "fake"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// host is one data replica with its engine.
type host struct {
	*sqlservertest.Instance
	t       *testing.T
	cfg     sqlserver.Config
	process *process
	engine  *Engine
	third   *sqlservertest.Instance // the configuration-only replica, if there is one
}

// layout describes how a test's instances and groups differ from the default.
type layout struct {
	behavior    model.GroupBehavior
	twoReplicas bool // no configuration-only replica
	basic       bool // Standard edition, with one group for each database
	writeLease  time.Duration
}

// testLease is a write lease that outlasts a test, although a second of the fake takes 100 ms.
const testLease = 30 * time.Minute

func (l layout) startHosts(t *testing.T, name, endpointRole string) *sqlservertest.Instance {
	t.Helper()
	o := sqlservertest.Options{
		Name: name, EndpointRole: endpointRole, Ping: 20 * time.Millisecond, Second: 100 * time.Millisecond,
		Behavior: model.Behavior{GroupBehavior: l.behavior},
	}
	if l.basic {
		o.Edition = "Standard"
	}
	return sqlservertest.Start(t, o)
}

func (l layout) startHost(t *testing.T, name string) *host {
	t.Helper()
	i := l.startHosts(t, name, "")
	cfg := sqlserver.Default()
	cfg.Listen, cfg.User, cfg.PasswordEnv = i.Address(), "sa", "FAKE_PASSWORD"
	cfg.Group, cfg.StateFile = groupName, filepath.Join(t.TempDir(), "state")
	cfg.Target.Recovery = 10 * time.Second
	if l.basic {
		cfg.Group, cfg.Groups = "", []string{"ag_rtcxds", "ag_rtcab"}
	}
	cfg.WriteLease = l.writeLease
	h := &host{Instance: i, t: t, cfg: cfg, process: &process{t: t, instance: i, exits: make(chan engine.Exit, 1)}}
	t.Cleanup(func() { h.closeAgent() })
	return h
}

// startEngine starts a new engine, as a restarted agent does.
func (h *host) startEngine() {
	h.t.Helper()
	h.closeAgent()
	e, err := Open(sqlserver.NewInstance(h.cfg, h.process, slog.New(slog.DiscardHandler)))
	if err != nil {
		h.t.Fatal(err)
	}
	e.Settle = 200 * time.Millisecond
	h.engine = e
}

func (h *host) closeAgent() {
	if h.engine == nil {
		return
	}
	if err := h.engine.Close(); err != nil {
		h.t.Error(err)
	}
	h.engine = nil
}

func (h *host) observeState() engine.State {
	h.t.Helper()
	s, err := h.engine.Observe(h.t.Context())
	if err != nil {
		h.t.Fatal(err)
	}
	return s
}

// waitUntil observes until a condition holds.
func (h *host) waitUntil(what string, holds func(engine.State) bool) engine.State {
	h.t.Helper()
	var s engine.State
	sqlservertest.Eventually(h.t, h.Name()+": "+what, func() (bool, string) {
		var err error
		s, err = h.engine.Observe(h.t.Context())
		if err != nil {
			return false, err.Error()
		}
		return holds(s), fmt.Sprintf("%+v", s)
	})
	return s
}

func (h *host) asPeer() engine.Peer {
	return engine.Peer{Host: strings.ToLower(h.Name()), Address: h.Address(), Lease: 3 * time.Second}
}

// writeRow commits a row with a timeout.
func (h *host) writeRow(database, value string, timeout time.Duration) error {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), timeout)
	defer cancel()
	db := h.openDB(database)
	defer db.Close()
	_, err := db.ExecContext(ctx, "INSERT INTO t VALUES (@p1)", value)
	return err
}

func (h *host) openDB(database string) *sql.DB {
	return h.DB(h.t, database)
}

func (h *host) readRows(database string) []string {
	h.t.Helper()
	rows, err := h.openDB(database).QueryContext(h.t.Context(), "SELECT v FROM t")
	if err != nil {
		h.t.Fatal(err)
	}
	defer rows.Close()
	var all []string
	for rows.Next() {
		var v string
		if err := rows.Scan(&v); err != nil {
			h.t.Fatal(err)
		}
		all = append(all, v)
	}
	if err := rows.Err(); err != nil {
		h.t.Fatal(err)
	}
	return all
}

// startPair starts two databases on two hosts, with a configuration-only replica.
func startPair(t *testing.T, l layout) (a, b *host) {
	t.Helper()
	a, b = l.startHost(t, "SQL1"), l.startHost(t, "SQL2")
	replicas := []*sqlservertest.Instance{a.Instance, b.Instance}
	if !l.twoReplicas {
		third := l.startHosts(t, "SQL3", "WITNESS")
		replicas = append(replicas, third)
		for _, h := range []*host{a, b} {
			h.third, h.cfg.ConfigurationReplica = third, third.Address()
		}
	}
	groups := []sqlservertest.GroupOptions{{Name: groupName, Databases: []string{"rtcxds", "rtcab"}}}
	if l.basic {
		groups = []sqlservertest.GroupOptions{
			{Name: "ag_rtcxds", Databases: []string{"rtcxds"}}, {Name: "ag_rtcab", Databases: []string{"rtcab"}},
		}
	}
	for _, g := range groups {
		g.Lease = int(a.cfg.WriteLease / time.Second)
		sqlservertest.GroupWith(t, g, replicas...)
	}
	a.startEngine()
	b.startEngine()
	b.waitUntil("knows that it has everything", func(s engine.State) bool { return s.Promotable && s.Following })
	return a, b
}

// startHeldPair starts a pair whose primary holds commits.
func startHeldPair(t *testing.T, l layout) (a, b *host) {
	t.Helper()
	a, b = startPair(t, l)
	a.promote(b)
	a.holdCommits(b)
	return a, b
}

// promote gives the host a lease and promotes it, as the agent does.
func (h *host) promote(peer *host) {
	h.t.Helper()
	h.engine.lease.setAgentLease(time.Hour)
	must(h.t, h.engine.Promote(h.t.Context(), peer.asPeer()))
}

// holdCommits waits for the mirror and holds commits for it.
func (h *host) holdCommits(peer *host) {
	h.t.Helper()
	sqlservertest.Eventually(h.t, h.Name()+" holds commits", func() (bool, string) {
		err := h.engine.HoldCommits(h.t.Context(), peer.asPeer())
		return err == nil, fmt.Sprint(err)
	})
}

// commitRow writes a row, as a client does that retries while the database is unavailable.
func (h *host) commitRow(database, value string) {
	h.t.Helper()
	sqlservertest.Eventually(h.t, h.Name()+" commits "+value, func() (bool, string) {
		err := h.writeRow(database, value, 10*time.Second)
		return err == nil, fmt.Sprint(err)
	})
}

// awaitWarning waits for a warning.
func (h *host) awaitWarning(code string) engine.Warning {
	h.t.Helper()
	is := func(w engine.Warning) bool { return w.Code == code }
	s := h.waitUntil("warns of "+code, func(s engine.State) bool { return slices.ContainsFunc(s.Warnings, is) })
	return s.Warnings[slices.IndexFunc(s.Warnings, is)]
}

// awaitReady waits until the host has nothing to report but notices.
func (h *host) awaitReady() {
	h.t.Helper()
	h.waitUntil("is ready", func(s engine.State) bool {
		return !slices.ContainsFunc(s.Warnings, func(w engine.Warning) bool {
			return w.NotReady || w.BlocksSwitchover || w.Severity != engine.SeverityNotice
		})
	})
}

// losePrimary crashes the primary and waits until its mirror has noticed.
func losePrimary(primary, mirror *host) {
	mirror.t.Helper()
	mirror.waitUntil("has everything", func(s engine.State) bool { return s.Following && s.Promotable })
	primary.process.crash()
	mirror.waitUntil("is alone", func(s engine.State) bool { return !s.Following })
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err, want error, words string) {
	t.Helper()
	if err == nil || want != nil && !errors.Is(err, want) || !strings.Contains(err.Error(), words) {
		t.Fatalf("got %v; want %v with the words %q", err, want, words)
	}
}

func wantRows(t *testing.T, h *host, database string, want ...string) {
	t.Helper()
	if got := h.readRows(database); !slices.Equal(got, want) {
		t.Fatalf("%s has %v in %s, want %v", h.Name(), got, database, want)
	}
}
