//go:build linux

package demo

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/demo/kv"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/testenv"
)

// program is the demodb that TestMain built.
var program string

func TestMain(m *testing.M) {
	os.Exit(func() int {
		dir, err := os.MkdirTemp("", "demodb")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(dir)
		program = filepath.Join(dir, "demodb")
		build := exec.Command("go", "build", "-o", program, "github.com/witnessd/witnessd/cmd/demodb")
		if out, err := build.CombinedOutput(); err != nil {
			fmt.Fprintf(os.Stderr, "build demodb: %v\n%s", err, out)
			return 1
		}
		return m.Run()
	}())
}

// host is one host of a pair: an engine and its configuration.
type host struct {
	*Engine
	t   *testing.T
	cfg Config
}

// newHost creates an engine on an empty directory.
func newHost(t *testing.T) *host {
	t.Helper()
	cfg := Default()
	cfg.Program, cfg.DataDir, cfg.Listen = program, t.TempDir(), testenv.AddressFor(t)
	h := &host{t: t, cfg: cfg}
	h.openEngine()
	t.Cleanup(h.cleanUp)
	return h
}

// newPrimary creates an engine with a new database, promoted.
func newPrimary(t *testing.T) *host {
	t.Helper()
	h := newHost(t)
	if _, err := kv.Init(h.cfg.DataDir); err != nil {
		t.Fatal(err)
	}
	h.mustPromote()
	return h
}

// newPair creates a primary and a mirror that follows it.
func newPair(t *testing.T) (primary, mirror *host) {
	t.Helper()
	primary, mirror = newPrimary(t), newHost(t)
	mirror.mustFollow(primary)
	return primary, mirror
}

func (h *host) openEngine() {
	h.t.Helper()
	var logger *slog.Logger
	if testing.Verbose() {
		logger = slog.New(slog.NewTextHandler(h.t.Output(), nil))
	}
	e, err := New(h.cfg, logger)
	if err != nil {
		h.t.Fatal(err)
	}
	h.Engine = e
}

// cleanUp stops the processes that the test left running.
func (h *host) cleanUp() {
	ctx, cancel := context.WithTimeout(context.Background(), defaultTimeout)
	defer cancel()
	if err := h.Fence(ctx); err != nil {
		h.t.Error(err)
	}
	if err := h.Close(); err != nil {
		h.t.Error(err)
	}
}

// asPeer describes this host as its partner's peer.
func (h *host) asPeer() engine.Peer {
	return engine.Peer{Pair: "sales", Host: "other", Address: h.Address()}
}

func (h *host) ctx() context.Context {
	ctx, cancel := context.WithTimeout(h.t.Context(), defaultTimeout)
	h.t.Cleanup(cancel)
	return ctx
}

func (h *host) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) mustPromote() {
	h.t.Helper()
	h.must(h.Promote(h.ctx(), engine.Peer{Pair: "sales", Host: "other"}))
}

func (h *host) mustFollow(primary *host) {
	h.t.Helper()
	h.must(h.Follow(h.ctx(), primary.asPeer(), nil))
}

func (h *host) observeState() engine.State {
	h.t.Helper()
	s, err := h.Observe(h.ctx())
	h.must(err)
	return s
}

// waitUntil observes until the state is as wanted.
func (h *host) waitUntil(what string, ok func(engine.State) bool) engine.State {
	h.t.Helper()
	ctx := h.ctx()
	for {
		s, err := h.Observe(ctx)
		if err == nil && ok(s) {
			return s
		}
		if clock.Sleep(ctx, 2*time.Millisecond) != nil {
			h.t.Fatalf("waiting until %s: %+v %v", what, s, err)
		}
	}
}

// runningPID returns the PID of demodb, which must be running.
func (h *host) runningPID() int {
	h.t.Helper()
	pid := listenerPID(h.socketPath())
	if pid == 0 {
		h.t.Fatal("demodb does not run")
	}
	return pid
}

func (h *host) sendSignal(sig syscall.Signal) {
	h.t.Helper()
	h.must(syscall.Kill(h.runningPID(), sig))
}

// awaitExit waits for the process to exit.
func (h *host) awaitExit() engine.Exit {
	h.t.Helper()
	select {
	case x := <-h.Exits():
		return x
	case <-time.After(defaultTimeout):
		h.t.Fatal("no exit was reported")
		panic("unreachable")
	}
}

// expectNoExit checks that no exit was reported.
func (h *host) expectNoExit() {
	h.t.Helper()
	select {
	case x := <-h.Exits():
		h.t.Errorf("a requested exit was reported: %+v", x)
	default:
	}
}

// client is a connection to one host, using demodb's line protocol.
type client struct {
	conn  net.Conn
	lines *bufio.Scanner
}

func dialClient(t *testing.T, h *host) *client {
	t.Helper()
	conn, err := net.Dial("tcp", h.Address())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &client{conn: conn, lines: bufio.NewScanner(conn)}
}

// errCut means that no response arrived.
var errCut = errors.New("the connection ended")

func (c *client) sendRequest(line string) (string, error) {
	if _, err := io.WriteString(c.conn, line+"\n"); err != nil || !c.lines.Scan() {
		return "", errors.Join(errCut, err)
	}
	return c.lines.Text(), nil
}

func (c *client) setKey(key string) error {
	answer, err := c.sendRequest("SET " + key + " 1")
	if err == nil && answer != "OK" {
		err = errors.New(answer)
	}
	return err
}

// startByHand runs demodb as an operator would.
func startByHand(t *testing.T, cfg Config) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(program, "--dir", cfg.DataDir, "--listen", cfg.Listen)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return cmd
}
