//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/test/enginetest"
	"github.com/witnessd/witnessd/test/mariadbtest"
	"github.com/witnessd/witnessd/test/testenv"
)

// testbed holds all test servers, and the template data directory that each test copies.
var testbed struct {
	dir, base string
	once      sync.Once
	template  string
	err       error
}

func TestMain(m *testing.M) {
	os.Exit(testenv.RunInScratchDir(m, "mdt", "6", func(dir string) { testbed.dir = dir }))
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// host is one host of a pair: an engine, plus direct access to its server.
type host struct {
	*Engine
	t    testing.TB
	cfg  Config
	name string
	// current is Engine for other hosts' goroutines, which may call it during an agent restart.
	current atomic.Pointer[Engine]
}

// newHosts makes two hosts: the first with a database that was never started, the second empty.
func newHosts(t testing.TB, change ...func(*Config)) (a, b *host) {
	t.Helper()
	base := mariadbtest.Require(t)
	testbed.once.Do(func() {
		testbed.base = base
		testbed.template = filepath.Join(testbed.dir, "template")
		testbed.err = mariadbtest.Init(context.Background(), testbed.base, testbed.template)
	})
	check(t, testbed.err)
	base, err := os.MkdirTemp(testbed.dir, "") //nolint:usetesting // Short, for sockets; in memory.
	check(t, err)
	check(t, os.Chmod(base, 0o755))
	t.Cleanup(func() { _ = os.RemoveAll(base) })
	a, b = newHost(t, base, "a", change...), newHost(t, base, "b", change...)
	copyDir(t, testbed.template, a.cfg.DataDir)
	return a, b
}

func copyDir(t testing.TB, from, to string) {
	t.Helper()
	check(t, os.RemoveAll(to))
	if out, err := exec.CommandContext(t.Context(), "cp", "-a", from, to).CombinedOutput(); err != nil {
		t.Fatalf("copy the database: %v: %s", err, out)
	}
}

// newPair makes two hosts of which the first serves and the second follows, with commits held.
func newPair(t testing.TB, change ...func(*Config)) (a, b *host) {
	t.Helper()
	a, b = newHosts(t, change...)
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.awaitDeferred()
	b.becomeMirror(a)
	a.holdFor(b)
	a.mustExec("create database shop", "create table shop.t (n bigint primary key, who varchar(20)) engine=InnoDB")
	return a, b
}

func newHost(t testing.TB, base, name string, change ...func(*Config)) *host {
	t.Helper()
	dir := filepath.Join(base, name)
	check(t, mariadbtest.OwnDir(filepath.Join(dir, "data")))
	check(t, mariadbtest.OwnDir(dir))
	check(t, os.Chmod(dir, 0o755))
	cfg := Default()
	cfg.User = mariadbtest.Administrator()
	if testbed.base != "/usr" {
		cfg.BinDir = filepath.Join(testbed.base, "bin")
	}
	cfg.DataDir, cfg.Socket = filepath.Join(dir, "data"), filepath.Join(dir, "s")
	cfg.StateFile, cfg.ConfigFile = filepath.Join(dir, "state.reached"), filepath.Join(dir, "my.cnf")
	cfg.OSUser, cfg.Listen = mariadbtest.OSUser(), testenv.AddressFor(t)
	cfg.Settings = map[string]string{
		"innodb_buffer_pool_size": "16M", "innodb_log_file_size": "8M", "performance_schema": "OFF",
		"aria_pagecache_buffer_size": "1M",
		"key_buffer_size":            "1M",
		"tmpdir":                     dir, // A server deletes other servers' temporary tables in a shared directory.
	}
	for _, f := range change {
		f(&cfg)
	}
	// The options that a manual start needs.
	text := "[mariadbd]\nbasedir=" + testbed.base + "\ndatadir=" + cfg.DataDir + "\nsocket=" + cfg.Socket + "\nport=" +
		conf.Port(cfg) + "\ntmpdir=" + dir + "\nbind_address=127.0.0.1\n"
	check(t, os.WriteFile(cfg.ConfigFile, []byte(text), 0o644))
	h := &host{t: t, cfg: cfg, name: name}
	h.openEngine()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log of %s ends with:\n%s", name, tailOf(h.inst.LogFile()))
		}
		if err := h.killAll(time.Now().Add(time.Second)); err != nil {
			t.Errorf("servers of %s left behind: %v", name, err)
		}
		_ = h.Engine.Close()
	})
	return h
}

func tailOf(name string) string {
	text, err := os.ReadFile(name)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(lines[max(0, len(lines)-25):], "\n")
}

// openEngine creates the host's engine, as an agent restart would.
func (h *host) openEngine() {
	h.t.Helper()
	e, err := New(h.cfg, slog.New(slog.NewTextHandler(h.t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug})).With(
		"host", h.name))
	check(h.t, err)
	h.Engine = e
	h.current.Store(e)
}

// asPeer is this host as its partner knows it.
func (h *host) asPeer() engine.Peer {
	return engine.Peer{
		Pair: "Sales-DB", Mirror: h.name + "=db", Host: h.name, Address: h.Address(),
		Password: func(context.Context) (string, error) { return h.Engine.Password(""), nil },
		ReadCatalog: func(ctx context.Context, request []byte) ([]byte, error) {
			return h.current.Load().ReadCatalog(ctx, request)
		},
		Certificate: func(ctx context.Context) ([]byte, error) { return h.current.Load().ServerCertificate(ctx) },
	}
}

// timeoutContext bounds a step of a test.
func timeoutContext(t testing.TB, limit time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	return ctx
}

const eventTimeout = enginetest.EventTimeout

// becomePrimary makes the host the primary.
func (h *host) becomePrimary(partner *host) {
	h.t.Helper()
	check(h.t, h.Promote(timeoutContext(h.t, eventTimeout), partner.asPeer()))
}

// awaitDeferred waits for the deferred steps of the last promotion, which would repair what a test breaks next.
func (h *host) awaitDeferred() {
	h.t.Helper()
	select {
	case <-h.afterPromote.Done():
	case <-time.After(eventTimeout):
		h.t.Fatalf("deferred steps have not finished: %+v", h.promotePlan.DeferredWarnings())
	}
}

// becomeMirror makes the host the partner's mirror and returns the steps that it took.
func (h *host) becomeMirror(partner *host) string {
	h.t.Helper()
	return h.followWith(partner, partner.asPeer())
}

// followWith is becomeMirror with the options in peer.
func (h *host) followWith(partner *host, peer engine.Peer) string {
	h.t.Helper()
	peer.Mirror = h.asPeer().Mirror
	defer partner.startPolling()()
	var steps []string
	check(h.t, h.Follow(timeoutContext(h.t, eventTimeout), peer, func(p engine.Progress) {
		if len(steps) == 0 || steps[len(steps)-1] != p.Step {
			steps = append(steps, p.Step)
		}
	}))
	h.awaitChecked()
	return strings.Join(steps, " ")
}

// awaitChecked waits until a standby has passed its check.
func (h *host) awaitChecked() {
	h.t.Helper()
	eventually(h.t, h.name+" passes its check", func() error {
		if status, needed := h.startCheck(h.t.Context(), h.lastRun()); needed {
			return fmt.Errorf("%+v", status)
		}
		return nil
	})
}

// startPolling polls the host as its agent would, until the returned function is called.
func (h *host) startPolling() (stop func()) {
	ctx, cancel := context.WithCancel(h.t.Context())
	var pollers sync.WaitGroup
	pollers.Go(func() {
		for ctx.Err() == nil {
			_, _ = h.Observe(ctx)
			time.Sleep(100 * time.Millisecond)
		}
	})
	return func() { cancel(); pollers.Wait() }
}

// holdFor makes commits wait for the mirror, and waits until the mirror has caught up.
func (h *host) holdFor(partner *host) {
	h.t.Helper()
	// The primary notices only with its next heartbeat that the connection of a killed mirror has gone.
	eventually(h.t, "commits held",
		func() error { return h.HoldCommits(timeoutContext(h.t, eventTimeout), partner.asPeer()) })
	position := h.mustObserve().Position
	h.awaitState("the mirror has everything", func(s engine.State) bool {
		return s.Commits == engine.CommitsHeld && s.Mirror.Attached && s.Mirror.Flushed.Offset >= position.Offset
	})
}

func (h *host) mustObserve() engine.State {
	h.t.Helper()
	state, err := h.Observe(timeoutContext(h.t, eventTimeout))
	check(h.t, err)
	return state
}

// awaitState waits for a state.
func (h *host) awaitState(what string, right func(engine.State) bool) engine.State {
	h.t.Helper()
	return enginetest.AwaitState(h.t, h, h.name+": "+what, right)
}

var eventually = enginetest.Eventually

// openClient connects as an application: as root over the socket, or with its own account over TCP.
func (h *host) openClient(user string) *sqlconn.Session {
	h.t.Helper()
	cfg := mysql.NewConfig()
	cfg.User, cfg.Net, cfg.Addr = h.cfg.User, "unix", h.cfg.Socket
	if user != "" {
		cfg.User, cfg.Passwd, cfg.Net, cfg.Addr = user, user, "tcp", h.cfg.Listen
	}
	s, err := sqlconn.Open(cfg)
	check(h.t, err)
	h.t.Cleanup(s.Close)
	return s
}

func (h *host) mustExec(statements ...string) {
	h.t.Helper()
	c := h.openClient("")
	defer c.Close()
	check(h.t, c.ExecAll(timeoutContext(h.t, eventTimeout), statements...))
}

func (h *host) queryValue(text string) string {
	h.t.Helper()
	c := h.openClient("")
	defer c.Close()
	found, err := c.QueryRow(timeoutContext(h.t, eventTimeout), text)
	check(h.t, err)
	for _, value := range found {
		return value
	}
	return ""
}

// crash kills the host's server, as a lost machine would.
func (h *host) crash() {
	h.t.Helper()
	r, err := h.findServer()
	check(h.t, err)
	if r == nil {
		h.t.Fatal("no server runs")
	}
	check(h.t, unix.Kill(r.PID, unix.SIGKILL))
	h.awaitGone(r)
}

func (h *host) awaitGone(r *process.Run) {
	h.t.Helper()
	select {
	case <-r.Gone:
	case <-time.After(eventTimeout):
		h.t.Fatal("the server does not exit")
	}
}

// stopManually stops the server cleanly, without the engine. SHUTDOWN could close its connection before it answers.
func (h *host) stopManually() {
	h.t.Helper()
	servers, err := instance.FindServers(h.cfg.DataDir)
	check(h.t, errors.Join(err, atLeast(len(servers), 1)))
	check(h.t, errors.Join(servers[0].Signal(unix.SIGTERM), process.AwaitExit(servers, eventTimeout)))
}

// writer inserts rows and records the acknowledged ones.
type writer struct {
	mu   sync.Mutex
	rows []int64
	stop context.CancelFunc
	done sync.WaitGroup
}

// startWriters starts the given number of writers on the host. Their row numbers start at from.
func (h *host) startWriters(writers int, from int64) *writer {
	h.t.Helper()
	ctx, stop := context.WithCancel(h.t.Context())
	w := &writer{stop: stop}
	for i := range int64(writers) {
		c := h.openClient("")
		w.done.Go(func() {
			for n := from + i; ctx.Err() == nil; n += int64(writers) {
				if err := c.Exec(ctx, "insert into shop.t values (?, ?)", n, h.name); err != nil {
					if errors.Is(err, sqlconn.ErrNotReady) {
						return
					}
					continue
				}
				w.mu.Lock()
				w.rows = append(w.rows, n)
				w.mu.Unlock()
			}
		})
	}
	return w
}

func (w *writer) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.rows)
}

// stopWriters stops the writers and returns the acknowledged rows.
func (w *writer) stopWriters() []int64 {
	w.stop()
	w.done.Wait()
	return w.rows
}

// missingRows returns the rows that the host lacks.
func (h *host) missingRows(rows []int64) (missing []int64) {
	h.t.Helper()
	found, err := h.openClient("").Query(timeoutContext(h.t, eventTimeout), "select n from shop.t")
	check(h.t, err)
	there := map[string]bool{}
	for _, one := range found {
		there[one["n"]] = true
	}
	for _, n := range rows {
		if !there[fmt.Sprint(n)] {
			missing = append(missing, n)
		}
	}
	return missing
}

func atLeast(have, want int) error {
	if have < want {
		return fmt.Errorf("%d of %d", have, want)
	}
	return nil
}
