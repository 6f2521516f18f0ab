//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/test/enginetest"
	"github.com/witnessd/witnessd/test/postgrestest"
	"github.com/witnessd/witnessd/test/testenv"
)

// testbed is the directory for all test servers and their templates. Templates are created once, because initdb
// takes longer than most tests.
var testbed struct {
	dir       string
	templates sync.Mutex
	made      map[string]string
}

func TestMain(m *testing.M) {
	os.Exit(testenv.RunInScratchDir(m, "pgt", "8", func(dir string) { testbed.dir, testbed.made = dir, map[string]string{} }))
}

// startLongTest starts a test that -short skips. The remaining tests cover every path through the engine, and CI runs
// all.
func startLongTest(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipped with -short")
	}
	t.Parallel()
}

// templateDir creates a template data directory. Each name has its own system identifier.
func templateDir(t *testing.T, name string) string {
	t.Helper()
	postgrestest.Require(t)
	testbed.templates.Lock()
	defer testbed.templates.Unlock()
	if dir := testbed.made[name]; dir != "" {
		return dir
	}
	dir := filepath.Join(testbed.dir, name)
	check(t, postgrestest.InitPrimary(t.Context(), postgrestest.Options{
		DataDir: dir,
		// Small segments: every copy of the directory has two of them.
		InitArgs: []string{"--wal-segsize=1"},
		// A killed server leaves nothing in /dev/shm when its directory is deleted.
		Settings: map[string]string{"dynamic_shared_memory_type": "mmap", "shared_buffers": "4MB"},
	}))
	testbed.made[name] = dir
	return dir
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// host is one host of a pair: an engine, plus direct access to its server.
type host struct {
	*Engine
	t            *testing.T
	cfg          Config
	name         string
	cachedClient *client // for single statements
	cachedFor    int     // the server's process to which it is connected
}

// newHosts makes two hosts: the first with a database that was never started, the second empty.
func newHosts(t *testing.T, change ...func(*Config)) (a, b *host) {
	t.Helper()
	from := templateDir(t, "one")
	base := newBase(t)
	a, b = newHost(t, base, "a", change...), newHost(t, base, "b", change...)
	copyDir(t, from, a.cfg.DataDir)
	return a, b
}

// newBase returns a directory for the hosts of one test.
func newBase(t *testing.T) string {
	t.Helper()
	base, err := os.MkdirTemp(testbed.dir, "") //nolint:usetesting // Short, for sockets; in memory.
	check(t, err)
	check(t, os.Chmod(base, 0o755))
	t.Cleanup(func() { _ = os.RemoveAll(base) })
	return base
}

func copyDir(t *testing.T, from, to string) {
	t.Helper()
	check(t, os.RemoveAll(to))
	out, err := exec.CommandContext(t.Context(), "cp", "-a", from, to).CombinedOutput()
	if err != nil {
		t.Fatalf("copy %s: %v: %s", from, err, out)
	}
}

func newHost(t *testing.T, base, name string, change ...func(*Config)) *host {
	t.Helper()
	dir := filepath.Join(base, name)
	check(t, postgrestest.OwnDir(dir, postgrestest.OSUser()))
	check(t, postgrestest.OwnDir(filepath.Join(dir, "data"), postgrestest.OSUser()))
	cfg := Default()
	cfg.BinDir = postgrestest.Require(t)
	cfg.DataDir, cfg.SocketDir = filepath.Join(dir, "data"), dir
	cfg.StateFile = filepath.Join(dir, "reached") // No test action may be mistaken for a restored older disk.
	cfg.OSUser = postgrestest.OSUser()
	cfg.Listen = testenv.AddressFor(t)
	for _, f := range change {
		f(&cfg)
	}
	h := &host{t: t, cfg: cfg, name: name}
	h.openEngine()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log of %s ends with:\n%s", name, strings.ReplaceAll(h.lastLog(), "; ", "\n"))
		}
		if err := h.killServer(context.Background(), time.Second); err != nil {
			t.Errorf("servers of %s left behind: %v", name, err)
		}
		_ = h.Engine.Close()
	})
	return h
}

// awaitPromotable waits, because a restarted standby is promotable only once a health check has found its replay idle.
func (h *host) awaitPromotable() engine.State {
	h.t.Helper()
	return h.awaitState("is promotable", func(s engine.State) bool { return s.Promotable })
}

// openEngine creates the host's engine, as an agent restart would.
func (h *host) openEngine() {
	h.t.Helper()
	e, err := New(h.cfg, testLogger(h.t).With("host", h.name))
	check(h.t, err)
	h.Engine = e
}

// editConfig returns the open engine's configuration for a change, once no background check is reading it.
func (h *host) editConfig() *Config {
	h.t.Helper()
	eventually(h.t, h.name+": background work", func() error {
		if !h.tasks.IsIdle() {
			return errors.New("still running")
		}
		return nil
	})
	return h.Engine.cfg
}

func testLogger(t *testing.T) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// asPeer is this host as its partner knows it.
func (h *host) asPeer() engine.Peer {
	return engine.Peer{Pair: "Sales-DB", Mirror: "mirror", Host: h.name, Address: h.Address()}
}

// timeoutContext bounds a step of a test.
func timeoutContext(t *testing.T, limit time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	return ctx
}

const eventTimeout = enginetest.EventTimeout

// becomePrimary makes the host the primary.
func (h *host) becomePrimary(partner *host) {
	h.t.Helper()
	check(h.t, h.Promote(timeoutContext(h.t, eventTimeout), partner.asPeer()))
	h.awaitDeferred(h.promotePlan)
}

// awaitDeferred waits until the plan's deferred steps have all succeeded, or one has failed.
func (h *host) awaitDeferred(p *plan) {
	h.t.Helper()
	job := map[*plan]*background.Job{h.promotePlan: &h.afterPromote, h.releasePlan: &h.afterRelease}[p]
	eventually(h.t, h.name+": deferred steps", func() error {
		select {
		case <-job.Done():
		default:
			if len(p.DeferredWarnings()) == 0 {
				return errors.New("still running")
			}
		}
		return nil
	})
}

// awaitPairReady waits until no warning keeps the pair from being ready or from switching over.
func (h *host) awaitPairReady() engine.State {
	h.t.Helper()
	return h.awaitState("ready", func(s engine.State) bool {
		return s.Role != engine.RoleNone &&
			!slices.ContainsFunc(s.Warnings, func(w engine.Warning) bool { return w.NotReady || w.BlocksSwitchover })
	})
}

// awaitWarning waits for a warning with this code whose text contains cause.
func (h *host) awaitWarning(code, cause string) (found engine.Warning) {
	h.t.Helper()
	h.awaitState(code+" naming "+cause, func(s engine.State) bool {
		return slices.ContainsFunc(s.Warnings, func(w engine.Warning) bool {
			found = w
			return w.Code == code && strings.Contains(w.Text, cause)
		})
	})
	return found
}

// awaitNotReady is awaitWarning for a warning that must make the pair not ready.
func (h *host) awaitNotReady(code, cause string) {
	h.t.Helper()
	if w := h.awaitWarning(code, cause); !w.NotReady {
		h.t.Errorf("%s: the pair stays ready despite %+v", h.name, w)
	}
}

// becomeMirror makes the host the partner's mirror and returns the steps taken. It retries as the agent does, because
// a connection may time out on a busy machine. Progress reports of a slow start do not count as steps.
func (h *host) becomeMirror(partner *host) string {
	h.t.Helper()
	var steps []string
	eventually(h.t, h.name+" follows "+partner.name, func() error {
		steps = nil
		return h.Follow(timeoutContext(h.t, eventTimeout), partner.asPeer(), func(p engine.Progress) {
			if len(steps) == 0 || steps[len(steps)-1] != p.Step {
				steps = append(steps, p.Step)
			}
		})
	})
	if len(steps) > 1 && steps[0] == "attach" && (steps[1] == "rewind" || steps[1] == "clone") {
		steps = steps[1:]
	}
	return strings.Join(steps, " ")
}

// becomeStandby makes the instance run as a standby without an upstream.
func (h *host) becomeStandby(ctx context.Context) error {
	e := h.Engine
	return e.runExclusive(ctx, "run as a standby", func(ctx context.Context) error {
		if err := e.finishSwap(); err != nil {
			return err
		}
		r, err := e.currentRun()
		if err != nil {
			return err
		}
		if r == nil {
			_, err := e.ensureRunning(ctx)
			return err
		}
		if err := e.awaitReady(ctx, r); err != nil {
			return err
		}
		recovering, err := e.actionConn.InRecovery(ctx, r)
		if err != nil || recovering {
			return err
		}
		if err := e.stopServer(ctx, r); err != nil {
			return err
		}
		_, err = e.ensureRunning(ctx)
		return err
	})
}

func (h *host) observeState() engine.State {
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

// client is an application's connection to the database.
type client struct {
	t *testing.T
	*pgconn.PgConn
}

func (h *host) newClient() *client {
	h.t.Helper()
	c, err := h.connect(timeoutContext(h.t, eventTimeout))
	check(h.t, err)
	return c
}

// querySQL returns a client for single statements. It is reused, because each connection costs a server process.
func (h *host) querySQL() *client {
	h.t.Helper()
	file, err := postmaster.ReadPidFile(h.Engine.cfg.DataDir)
	check(h.t, err)
	if h.cachedClient == nil || h.cachedClient.IsClosed() || h.cachedFor != file.PID {
		h.cachedClient, h.cachedFor = h.newClient(), file.PID
	}
	return h.cachedClient
}

func (h *host) mustExec(sql string) {
	h.t.Helper()
	h.querySQL().mustExec(sql)
}

func (h *host) queryValue(sql string) string {
	h.t.Helper()
	return h.querySQL().queryValue(sql)
}

func (h *host) connect(ctx context.Context) (*client, error) {
	address, port, err := net.SplitHostPort(h.cfg.Listen)
	if err != nil {
		return nil, err
	}
	conn, err := pgconn.Connect(ctx, sqlconn.DSN(map[string]string{
		"host": address, "port": port, "user": h.cfg.Superuser, "dbname": "postgres", "sslmode": "disable",
	}))
	if err != nil {
		return nil, err
	}
	h.t.Cleanup(func() { _ = conn.Conn().Close() })
	return &client{h.t, conn}, nil
}

func (c *client) exec(sql string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	_, err := c.Exec(ctx, sql).ReadAll()
	return err
}

func (c *client) mustExec(sql string) {
	c.t.Helper()
	if err := c.exec(sql, eventTimeout); err != nil {
		c.t.Fatalf("%s: %v", sql, err)
	}
}

func (c *client) queryValue(sql string) string {
	c.t.Helper()
	rows, err := sqlconn.Query(timeoutContext(c.t, eventTimeout), c.PgConn, sql)
	check(c.t, err)
	return rows[0].Text(0)
}

// mustWait checks that a commit waits, and then cancels the wait. That leaves the transaction committed on this
// host only.
func (h *host) mustWait(sql string) {
	h.t.Helper()
	w := h.startWaitingCommit(sql)
	check(h.t, w.CancelRequest(timeoutContext(h.t, eventTimeout)))
	check(h.t, <-w.done)
}

// serverProcesses lists the processes of the host's server.
func (h *host) serverProcesses() []process.Process {
	h.t.Helper()
	found, err := postmaster.ServerProcesses(h.Engine.cfg.DataDir)
	check(h.t, err)
	return found.All()
}

// crashServer kills every process of the host's server, as a lost machine would.
func (h *host) crashServer() {
	h.t.Helper()
	h.signalPostmaster(unix.SIGKILL)
	check(h.t, h.killServer(timeoutContext(h.t, eventTimeout), 0))
	// A dying process can vanish from the scan before its exit is reported. A start would then wait for the old server.
	eventually(h.t, "the engine sees the exit", func() error {
		r, err := h.currentRun()
		if r != nil {
			return fmt.Errorf("process %d is still the current server", r.PID)
		}
		return err
	})
}

// signalPostmaster signals the postmaster and returns its PID.
func (h *host) signalPostmaster(signal syscall.Signal) int {
	h.t.Helper()
	file, err := postmaster.ReadPidFile(h.Engine.cfg.DataDir)
	check(h.t, err)
	check(h.t, syscall.Kill(file.PID, signal))
	return file.PID
}

// byHand runs pg_ctl without the agent.
func (h *host) byHand(args ...string) string {
	h.t.Helper()
	cmd := h.inst.Command(timeoutContext(h.t, eventTimeout), "pg_ctl",
		append([]string{"-D", h.Engine.cfg.DataDir}, args...)...)
	cmd.SysProcAttr.Pdeathsig = 0
	cmd.SysProcAttr.Setpgid = false
	// A server that keeps a pipe open would keep this call waiting.
	out, err := os.CreateTemp(h.t.TempDir(), "out")
	check(h.t, err)
	cmd.Stdout, cmd.Stderr = out, out
	err = cmd.Run()
	text, _ := os.ReadFile(out.Name())
	if err != nil {
		h.t.Fatalf("pg_ctl %v: %v: %s", args, err, text)
	}
	return string(text)
}

// handOptions returns the options for a manual start, because postgresql.conf has the default port.
func (h *host) handOptions() string {
	_, port, _ := net.SplitHostPort(h.cfg.Listen)
	return "-c port=" + port + " -c listen_addresses=127.0.0.1 -c unix_socket_directories=" + h.cfg.SocketDir
}

func (h *host) savedDirs() []string {
	found, err := filepath.Glob(h.cfg.DataDir + instance.DivergedInfix + "*")
	check(h.t, err)
	return found
}

func parseNumber(t *testing.T, s string) int {
	t.Helper()
	n, err := strconv.Atoi(s)
	check(t, err)
	return n
}

// warningText joins a state's warnings into one line, omitting those about pending first checks.
func warningText(s engine.State) string {
	pending := func(w engine.Warning) bool { return w.Code == "checks_pending" || w.Code == "commits_unchecked" }
	return lease.JoinWarnings(slices.DeleteFunc(slices.Clone(s.Warnings), pending))
}
