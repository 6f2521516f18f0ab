//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/hostdiff"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// startServer starts the server read-only. With truncate, it removes uncommitted transactions from the binlog, which a
// former primary needs before it replicates.
func (e *Engine) startServer(ctx context.Context, truncate bool) (*process.Run, error) {
	if err := e.inst.EnsureGate(ctx); err != nil {
		return nil, err
	}
	set, err := e.inst.ReadOptions(ctx)
	if err != nil {
		return nil, err
	}
	if v, err := e.inst.ProgramVersion(ctx, instance.ServerProgram); err != nil {
		return nil, err
	} else if err := e.inst.CheckSupported(v, set); err != nil {
		return nil, err
	}
	if err := e.awaitReaped(ctx); err != nil {
		return nil, err
	}
	e.spaceWaits.recordRun(nil, e.inst.ReadMeta())
	options := e.inst.LayoutFor(set).Options
	err = errors.Join(e.inst.UpdateMeta(recordBoot), e.inst.RepairReplicationFiles(options), e.inst.CreateSocketDir())
	if err != nil {
		return nil, fmt.Errorf("start the server: %w", err)
	}
	e.incident.settings.NoteStart(e.inst.StateFile(agentfile.Started), e.readHostSettings(options))
	cmd, err := e.serverCommand(ctx, set, truncate)
	if err != nil {
		return nil, err
	}
	if err := e.inst.CreatePIDDir(options); err != nil { // The server would not start.
		e.log.WarnContext(ctx, "cannot create the directory of pid_file; using the data directory", slog.Any("error", err))
		cmd.Args = append(cmd.Args, "--pid_file="+e.inst.Path("mariadbd.pid"))
	}
	output, ownLog, err := e.inst.OpenLog(options)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	if !ownLog {
		cmd.Args = append(cmd.Args, "--log_error="+e.cfg.LogFile)
	}
	cmd.Args = append(cmd.Args, e.tlsArgs(ctx, options)...)
	bind := e.inst.BindAddress(ctx, options)
	e.addresses.Store(conf.BoundAddresses(bind))
	if bind != "" {
		cmd.Args = append(cmd.Args, "--bind_address="+bind)
	}
	began, err := output.Stat()
	if err != nil {
		return nil, fmt.Errorf("start the server: %w", err)
	}
	cmd.Stdout = output
	cmd.Stderr = output
	if ctx.Err() != nil {
		return nil, fmt.Errorf("start the server: %w", context.Cause(ctx))
	}
	e.runMu.Lock()
	defer e.runMu.Unlock()
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the server: %w", err)
	}
	r, err := process.NewRun(cmd.Process.Pid, cmd.Process)
	if err != nil {
		return nil, errors.Join(err, cmd.Process.Kill())
	}
	proc.ResetPriority(cmd.Process.Pid)
	e.logFrom.Store(began.Size())
	e.watchRun(r)
	e.log.InfoContext(ctx, "server started", slog.String("run", r.ID), slog.Bool("unfinished_commits_cut", truncate))
	return r, nil
}

// readHostSettings returns the options that the agent does not override, and the content of the key files.
func (e *Engine) readHostSettings(options map[string]string) map[string]string {
	settings := maps.Clone(options)
	for _, name := range append(conf.Names(conf.RunSettings(e.cfg)), "server_id") {
		delete(settings, name)
	}
	for _, name := range []string{"file_key_management_filename", "file_key_management_filekey"} {
		if path := strings.TrimPrefix(options[name], "FILE:"); path != "" {
			path = e.inst.Resolve(path)
			settings["the content of "+name], _ = hostdiff.FileContent(os.DirFS(filepath.Dir(path)), filepath.Base(path), "")
		}
	}
	return settings
}

// serverCommand builds the server's command. It runs in its own session without a pipe to the agent, so it survives the
// agent and signals to the agent's process group.
func (e *Engine) serverCommand(ctx context.Context, set map[string]string, truncate bool) (*exec.Cmd, error) {
	file, err := instance.FindProgram(e.cfg.BinDir, instance.ServerProgram)
	if err != nil {
		return nil, err
	}
	args := e.inst.OptionArgs()
	for _, s := range conf.UnlessSet(conf.DefaultSettings(), set) {
		args = append(args, s.Arg())
	}
	retention, err := e.inst.ReadRetention(ctx)
	if err != nil {
		return nil, err
	}
	if retention.SetByAgent {
		args = append(args, conf.ExpirySetting(retention.Expiry).Arg())
	}
	args = append(args, e.inst.ExtraArgs(set)...)
	for _, s := range append(conf.RunSettings(e.cfg), conf.Setting{Name: "server_id", Value: conf.NewServerID()}) {
		args = append(args, s.Arg())
	}
	if truncate {
		args = append(args, "--init-rpl-role=SLAVE", "--rpl_semi_sync_slave_enabled=ON")
	}
	//nolint:noctx // The server outlives every context of the agent.
	cmd := exec.Command(file, args...)
	cmd.Dir, cmd.Env = e.cfg.DataDir, e.inst.Environment()
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: dbuser.AwaitCredential(e.user), Setsid: true}
	return cmd, nil
}

// awaitReaped waits until no process uses the data directory. A killed server takes a while to free its memory.
func (e *Engine) awaitReaped(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, 20*time.Second, errStillThere)
	defer cancel()
	last := e.lastRun()
	for {
		left, err := instance.FindServers(e.cfg.DataDir)
		if err != nil {
			return err
		}
		if len(left) == 0 && (last == nil || e.watcher.Ended(last)) {
			return nil
		}
		if err := clock.Sleep(ctx, pollInterval); err != nil {
			return fmt.Errorf("wait for the previous server to exit: %w", err)
		}
	}
}

// logSince returns up to the last 64 KiB that the server has logged since its start.
func (e *Engine) logSince() string {
	const most = 64 << 10
	f, err := os.OpenFile(e.inst.LogFile(), os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return "no log: " + err.Error()
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return "no log: " + err.Error()
	}
	if info.Size() < e.logFrom.Load() { // It was rotated.
		e.logFrom.Store(0)
	}
	from := max(e.logFrom.Load(), info.Size()-most)
	text, _ := io.ReadAll(io.NewSectionReader(f, from, most))
	return string(text)
}

// startupErrors returns the errors that the server has logged since its start.
func (e *Engine) startupErrors() string {
	return cmp.Or(instance.ErrorLines(e.logSince()), "see "+e.inst.LogFile())
}

// errStartAborted means that the server has given up its start, and was neither killed nor has crashed.
var errStartAborted = errors.New("it exited during startup")

// awaitReady waits until the server accepts the agent's login.
func (e *Engine) awaitReady(ctx context.Context, r *process.Run) error {
	for {
		_, err := e.adminConn.QueryRow(ctx, "select 1")
		if err == nil {
			return cmp.Or(e.recordBinlogPath(ctx), e.removeObsoleteStamps(ctx), e.detectIncompleteRecovery(ctx))
		}
		switch {
		case !r.Alive() && r.ExitStatus == "exit status 1":
			return fmt.Errorf("start the server: %w: %s", errStartAborted, e.startupErrors())
		case !r.Alive():
			return fmt.Errorf("start the server: it exited during startup: %s", e.startupErrors())
		case ctx.Err() != nil:
			return fmt.Errorf("wait for the server to accept connections: %w", context.Cause(ctx))
		case errors.Is(err, sqlconn.ErrRefused):
			return err
		}
		if err := clock.Sleep(ctx, pollInterval); err != nil {
			return fmt.Errorf("wait for the server to accept connections: %w", err)
		}
	}
}

// recordBinlogPath records the paths of binlog and relay log for use while the server is stopped.
func (e *Engine) recordBinlogPath(ctx context.Context) error {
	found, err := e.adminConn.QueryRow(ctx,
		"select @@global.log_bin_basename as base, @@global.relay_log_basename as relay")
	if err != nil {
		return err
	}
	return e.inst.UpdateMeta(func(n *instance.Meta) {
		recordBoot(n)
		n.Binlog, n.Relay = e.inst.ResolveLog(found["base"]), e.inst.ResolveLog(found["relay"])
	})
}

// ensureRunning returns the running server. It starts one read-only if there is none, or if a required setting needs a
// restart.
func (e *Engine) ensureRunning(ctx context.Context, truncate bool) (*process.Run, error) {
	r, err := e.findServer()
	if err != nil {
		return nil, err
	}
	if r != nil {
		if err := e.awaitReady(ctx, r); err != nil {
			return nil, err
		}
		e.saveEnvironment(ctx, r)
		reason, err := e.findRestartReason(ctx)
		if err != nil || reason == "" {
			return r, err
		}
		if err := cmp.Or(e.inst.CheckStartable(ctx, e.checkConn), e.checkStorage()); err != nil {
			return nil, fmt.Errorf("the server needs a restart because %s, but %w", reason, err)
		}
		if err := e.inst.EnsureGate(ctx); err != nil {
			return nil, err
		}
		e.log.WarnContext(ctx, "restarting the server to apply settings that a pair requires",
			slog.String("why", reason))
		if err := e.shutDown(ctx, r); err != nil {
			return nil, err
		}
	}
	if err := e.inst.CheckData(); err != nil {
		return nil, err
	}
	base := e.inst.ReadMeta().Binlog
	closed := binlog.WasClosed(base)
	r, err = e.startAndAwait(ctx, truncate)
	// A shutdown closes the binlog before InnoDB writes its last commit records. After a kill in between, the server finds
	// prepared transactions and refuses to start. Crash recovery resolves them, and is harmless if the cause is another.
	// The server's advice, --tc-heuristic-recover, would guess.
	if errors.Is(err, errStartAborted) && closed && binlog.WasClosed(base) {
		e.log.WarnContext(ctx, "the server has refused to start; trying with crash recovery", slog.Any("error", err))
		if failed := e.user.Do(func() error { return binlog.MarkInUse(base) }); failed != nil {
			return nil, errors.Join(err, failed)
		}
		return e.startAndAwait(ctx, truncate)
	}
	return r, err
}

// findRestartReason returns why the running server must be restarted before it gets a role, or "". A manual start lacks
// the agent's certificate, and no writer notices that restart. But it must not cost the only way to run the server.
func (e *Engine) findRestartReason(ctx context.Context) (string, error) {
	reason, err := e.inst.RestartReason(ctx, e.adminConn)
	if err != nil || reason != "" || e.startFailed || !e.inst.LacksTLSAfterManualStart(ctx, e.adminConn) {
		return reason, err
	}
	if canStart := cmp.Or(e.inst.CheckStartable(ctx, e.checkConn), e.checkStorage()) == nil; canStart {
		return instance.NoCertificate, nil
	}
	return "", nil
}

// startAndAwait starts the server, and waits until it accepts the agent's login.
func (e *Engine) startAndAwait(ctx context.Context, truncate bool) (*process.Run, error) {
	e.startFailed = true
	last, err := e.findLastOwnCommit()
	if err != nil {
		return nil, err
	}
	e.postponeExpiry(last)
	r, err := e.startServer(ctx, truncate)
	if err != nil {
		return nil, err
	}
	e.incident.run = r
	e.incident.ready = time.Time{}
	err = e.awaitReady(ctx, r)
	if err == nil && !filesys.Exists(last.File) { // It was purged for its size, so awaitReady could not check it.
		err = e.recordIfUnrecovered(ctx, last)
	}
	if err == nil {
		e.startFailed = false
		e.incident.ready = clock.Now()
		e.incident.settings.RecordSuccess(e.log) // Crash recovery has ended.
		e.advanceStamps(ctx)
	}
	if err != nil && errors.Is(context.Cause(ctx), engine.ErrFenced) {
		r.Asked.Store(true)
		err = errors.Join(err, r.Send(unix.SIGKILL))
	}
	return r, err
}
