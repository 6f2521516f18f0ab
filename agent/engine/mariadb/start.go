//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// newServerID returns a random server ID. Every run and every term as primary gets its own, because a replica skips
// events with its own ID, and because the ID exposes a reused sequence number.
func newServerID() string { return strconv.FormatInt(1+rand.Int64N(1<<32-1), 10) }

// launch starts the server read-only. With truncate, it removes uncommitted transactions from the binlog, which a
// former primary needs before it replicates.
func (e *Engine) launch(ctx context.Context, cut bool) (*process.Run, error) {
	if err := e.assureGate(ctx); err != nil {
		return nil, err
	}
	set, err := e.adminSettings(ctx)
	if err != nil {
		return nil, err
	}
	if v, err := e.programVersion(ctx, serverProgram); err != nil {
		return nil, err
	} else if !v.fits() {
		return nil, v.unfit()
	}
	if err := e.awaitReaped(ctx); err != nil {
		return nil, err
	}
	cmd, err := e.serverCommand(set, cut)
	if err != nil {
		return nil, err
	}
	output, err := e.user.OpenLog(e.cfg.LogFile)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	began, err := output.Stat()
	if err != nil {
		return nil, fmt.Errorf("start the server: %w", err)
	}
	cmd.Stdout, cmd.Stderr = output, output
	if ctx.Err() != nil {
		return nil, fmt.Errorf("start the server: %w", context.Cause(ctx))
	}
	e.finding.Lock()
	defer e.finding.Unlock()
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the server: %w", err)
	}
	r, err := process.NewRun(cmd.Process.Pid, cmd.Process)
	if err != nil {
		return nil, errors.Join(err, cmd.Process.Kill())
	}
	// The server must not inherit the agent's raised CPU priority. Best effort.
	_ = unix.Setpriority(unix.PRIO_PROCESS, cmd.Process.Pid, 0)
	e.logFrom.Store(began.Size())
	e.register(r)
	e.log.InfoContext(ctx, "server started", slog.String("run", r.ID), slog.Bool("unfinished_commits_cut", cut))
	return r, nil
}

// serverCommand builds the server's command. It runs in its own session without a pipe to the agent, so it survives the
// agent and signals to the agent's process group.
func (e *Engine) serverCommand(set map[string]string, cut bool) (*exec.Cmd, error) {
	file, err := e.program(serverProgram)
	if err != nil {
		return nil, err
	}
	args := e.optionFiles()
	for _, s := range unlessSet(defaultSettings(), set) {
		args = append(args, s.arg())
	}
	for name, value := range e.cfg.Settings {
		args = append(args, setting{canonical(name), value}.arg())
	}
	for _, s := range append(e.cfg.runSettings(), setting{"server_id", newServerID()}) {
		args = append(args, s.arg())
	}
	if cut {
		args = append(args, "--init-rpl-role=SLAVE")
	}
	//nolint:noctx // The server outlives every context of the agent.
	cmd := exec.Command(file, args...)
	cmd.Dir, cmd.Env = e.cfg.DataDir, e.environment()
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: e.user.Credential, Setsid: true}
	return cmd, nil
}

// awaitReaped waits until no process uses the data directory. A killed server takes a while to free its memory.
func (e *Engine) awaitReaped(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, 20*time.Second, errStillThere)
	defer cancel()
	last := e.known()
	for {
		left, err := servers(e.cfg.DataDir)
		if err != nil {
			return err
		}
		if len(left) == 0 && (last == nil || e.watcher.Ended(last)) {
			return nil
		}
		if err := pause(ctx); err != nil {
			return fmt.Errorf("wait for the previous server to exit: %w", err)
		}
	}
}

// logSince returns up to the last 64 KiB that the server has logged since its start.
func (e *Engine) logSince() string {
	const most = 64 << 10
	f, err := os.Open(e.cfg.LogFile)
	if err != nil {
		return "no log: " + err.Error()
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return "no log: " + err.Error()
	}
	from := max(e.logFrom.Load(), info.Size()-most)
	text, _ := io.ReadAll(io.NewSectionReader(f, from, most))
	return string(text)
}

// whyEnded returns the errors that the server has logged since its start.
func (e *Engine) whyEnded() string { return cmp.Or(errorLines(e.logSince()), "see "+e.cfg.LogFile) }

// errorLines returns the last errors in a server's output, on one line.
func errorLines(output string) string {
	var found strings.Builder
	for line := range strings.Lines(output) {
		if _, text, is := strings.Cut(line, "[ERROR] "); is {
			found.WriteString(text)
		}
	}
	return lastLines(found.String())
}

// awaitReady waits until the server accepts the agent's login.
func (e *Engine) awaitReady(ctx context.Context, r *process.Run) error {
	for {
		_, err := e.acting.one(ctx, "select 1")
		if err == nil {
			return e.keepPlaces(ctx)
		}
		switch {
		case !r.Alive():
			return fmt.Errorf("start the server: it exited during startup: %s", e.whyEnded())
		case ctx.Err() != nil:
			return fmt.Errorf("wait for the server to accept connections: %w", context.Cause(ctx))
		case errors.Is(err, errRefused):
			return err
		}
		if err := pause(ctx); err != nil {
			return fmt.Errorf("wait for the server to accept connections: %w", err)
		}
	}
}

// keepPlaces records the binlog's path for use while the server is stopped.
func (e *Engine) keepPlaces(ctx context.Context) error {
	found, err := e.acting.one(ctx, "select @@global.log_bin_basename as base")
	if err != nil {
		return err
	}
	return e.writeNote(func(n *note) { n.Binlog = found["base"] })
}

// running returns the running server. It starts one read-only if there is none, or if a required setting needs a
// restart.
func (e *Engine) running(ctx context.Context, cut bool) (*process.Run, error) {
	r, err := e.server()
	if err != nil {
		return nil, err
	}
	if r != nil {
		if err := e.awaitReady(ctx, r); err != nil {
			return nil, err
		}
		e.saveEnvironment(r)
		lacks, err := e.lacks(ctx, e.acting)
		if err != nil || lacks == "" {
			return r, err
		}
		if err := e.checkStartable(ctx); err != nil {
			return nil, fmt.Errorf("the server needs a restart because %s, but %w", lacks, err)
		}
		if err := e.assureGate(ctx); err != nil {
			return nil, err
		}
		e.log.WarnContext(ctx, "restarting the server to apply settings that a pair requires",
			slog.String("why", lacks))
		if err := e.shutDown(ctx, r); err != nil {
			return nil, err
		}
	}
	if err := e.usable(); err != nil {
		return nil, err
	}
	if r, err = e.launch(ctx, cut); err != nil {
		return nil, err
	}
	err = e.awaitReady(ctx, r)
	if err != nil && errors.Is(context.Cause(ctx), engine.ErrFenced) {
		r.Asked.Store(true)
		err = errors.Join(err, r.Send(unix.SIGKILL))
	}
	return r, err
}

// lacks returns why a running server needs a restart to join a pair, or "" if it does not.
func (e *Engine) lacks(ctx context.Context, s *session) (string, error) {
	found, err := s.one(ctx, `select @@global.log_bin as log_bin, @@global.log_slave_updates as log_slave_updates,
		@@global.port as port, @@global.bind_address as bound, @@global.skip_networking as offline,
		version() as version`)
	if err != nil {
		return "", err
	}
	err = checkVersion(found["version"])
	switch {
	case err != nil:
		return "", err
	case found["log_bin"] != "1":
		return "it writes no binary log (log_bin)", nil
	case found["log_slave_updates"] != "1":
		return "it does not log replicated transactions (log_slave_updates)", nil
	case found["offline"] == "1":
		return "it accepts no TCP connections (skip_networking)", nil
	case !e.cfg.listensOn(ctx, found["bound"]):
		return "its bind_address is " + found["bound"] + ", but listen is " + e.cfg.Listen, nil
	case found["port"] != e.cfg.port():
		return "its port is " + found["port"] + ", but listen is " + e.cfg.Listen, nil
	}
	return "", nil
}

// listensOn reports whether a server with this bind_address is reachable at the configured address.
func (c Config) listensOn(ctx context.Context, bound string) bool {
	wanted, _, _ := net.SplitHostPort(c.Listen) // Validate has split both before.
	if engine.AnyHost(wanted) {
		wanted, _, _ = net.SplitHostPort(c.Advertise)
	}
	hosts := strings.Split(bound, ",")
	if slices.Contains(hosts, "*") || slices.Contains(hosts, wanted) || slices.ContainsFunc(hosts, engine.AnyHost) {
		return true
	}
	addresses, err := net.DefaultResolver.LookupHost(ctx, wanted)
	for _, host := range hosts {
		own, errOwn := net.DefaultResolver.LookupHost(ctx, host)
		// A name that does not resolve just now is no reason to restart a server.
		if err != nil || errOwn != nil ||
			slices.ContainsFunc(own, func(a string) bool { return slices.Contains(addresses, a) }) {
			return true
		}
	}
	return false
}
