//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// startStandby starts the server as a standby that holds all commits, and returns once its process runs. Every start
// goes through it; a primary is promoted afterwards, except for the start that keepUnloggedRows describes.
func (e *Engine) startStandby(ctx context.Context, s pgconf.RunSettings) (*postmaster.Run, error) {
	if err := e.clearFormerServer(ctx); err != nil {
		return nil, err
	}
	if _, err := e.inst.ChooseBinDir(); err != nil {
		return nil, fmt.Errorf("start the server: %w", err)
	}
	e.prepareTLSForStart(ctx)
	if err := e.ensureGate(); err != nil {
		return nil, err
	}
	if err := e.checkRest(ctx); err != nil {
		// This start holds all commits, and steps that depend on the gate check again.
		e.log.WarnContext(ctx, "restart gate is open", slog.Any("error", err))
	}
	if err := e.inst.CheckTablespaceMounts(); err != nil {
		return nil, fmt.Errorf("start the server: %w", err)
	}
	if err := e.stripRecoverySettings(ctx); err != nil {
		return nil, err
	}
	if err := e.archived.DropUnused(ctx); err != nil {
		return nil, err
	}
	raised, err := e.inst.RaisedSettings(ctx)
	for _, s := range raised {
		e.log.WarnContext(ctx, "setting raised to the value that WAL replay requires",
			slog.String("setting", s.Name), slog.String("raised_to", s.Value))
	}
	if err != nil {
		return nil, err
	}
	s.Commits = pgconf.HeldForNobody
	if err := e.writeRunFile(s); err != nil {
		return nil, err
	}
	e.choosePreload(ctx)
	e.startSettings.NoteStart(e.inst.StateFile(agentfile.Started), e.readHostSettings())
	diagnostic, err := e.treatFailedStart(ctx, raised)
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
	if err := e.keepUnloggedRows(ctx); err != nil {
		return nil, err
	}
	cmd := e.serverCommand(output, slices.Concat(raised, diagnostic))
	return e.launchServer(ctx, cmd, func(r *postmaster.Run) { r.LogFrom = began.Size() })
}

// readHostSettings returns the settings that the administrator has chosen for the next start.
func (e *Engine) readHostSettings() map[string]string {
	settings := pgconf.ReadFiles(e.inst.AdminFile())
	maps.Copy(settings, e.cfg.Settings)
	maps.Copy(settings, pgconf.ReadFiles(e.inst.Path(pgconf.AutoConf)))
	maps.DeleteFunc(settings, func(name, _ string) bool { return pgconf.ControlsRecovery(name) })
	for _, s := range pgconf.FixedSettings() {
		delete(settings, s.Name)
	}
	return settings
}

// launchServer starts a postmaster and makes it the current run, after prepare has completed that.
func (e *Engine) launchServer(
	ctx context.Context, cmd *exec.Cmd, prepare func(*postmaster.Run),
) (*postmaster.Run, error) {
	former := postmaster.ReadFormerPidFile(e.cfg.DataDir)
	e.adopting.Lock()
	defer e.adopting.Unlock()
	if ctx.Err() != nil {
		return nil, fmt.Errorf("start the server: %w", context.Cause(ctx))
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the server: %w", err)
	}
	r, err := postmaster.NewRun(cmd.Process.Pid, true, cmd.Process)
	if err != nil {
		return nil, errors.Join(err, cmd.Process.Kill())
	}
	proc.ResetPriority(cmd.Process.Pid)
	r.Former = former
	prepare(r)
	e.registerRun(r)
	e.inst.SaveMounts()
	return r, nil
}

// treatFailedStart repairs what made the last start fail, if it can. Otherwise it returns the settings with which the
// next failure is logged in full.
func (e *Engine) treatFailedStart(ctx context.Context, raised []pgconf.Setting) ([]pgconf.Setting, error) {
	c, err := e.inst.ReadControl(ctx, e.cfg.DataDir)
	if err != nil {
		return nil, err
	}
	e.updateEarlyCrash(c)
	failed := e.lastStartFailed() // The recovery starts another run.
	recovered, err := e.recoverIfNeeded(ctx, c, raised)
	if err != nil || recovered || !failed {
		return nil, err
	}
	diagnostic := e.diagnosticSettings(ctx)
	if len(diagnostic) > 0 {
		e.log.WarnContext(ctx, "the last start failed; logging more until the server is restarted",
			slog.Any("settings", diagnostic))
	}
	return diagnostic, nil
}

// lastStartFailed reports whether the last server has exited by itself before it accepted connections, or in recovery.
func (e *Engine) lastStartFailed() bool {
	last := e.lastRun()
	return last != nil && (last.FailedToStart() || last.FailedInRecovery())
}

// clearFormerServer removes the processes and lock files that would keep a new server from starting, and
// recreates the socket directories that have vanished with the former one.
func (e *Engine) clearFormerServer(ctx context.Context) error {
	if err := e.inst.CheckNoUpgrade(); err != nil {
		return fmt.Errorf("start the server: %w", err)
	}
	if err := e.reapOrphans(ctx); err != nil {
		return err
	}
	if err := e.awaitReaped(ctx); err != nil {
		return err
	}
	return errors.Join(e.inst.DropStaleLocks(ctx), e.inst.RestoreSocketDirs(e.inst.ReadPlace().Sockets))
}

// awaitReaped waits until the last postmaster's parent has reaped it. Until then PostgreSQL takes it for a running
// server.
func (e *Engine) awaitReaped(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, 5*time.Second, errors.New("its parent has not reaped it"))
	defer cancel()
	for {
		file, err := postmaster.ReadPidFile(e.cfg.DataDir)
		if err != nil {
			return nil // Missing or invalid; PostgreSQL handles that itself.
		}
		if p, err := process.Read(file.PID); err != nil || !e.ownsProcess(file.PID) || (!p.Dead() &&
			!process.IsExiting(file.PID)) {
			return nil // Gone, or another process, which PostgreSQL handles itself.
		}
		if err := postmaster.Pause(ctx); err != nil {
			return fmt.Errorf("wait for process %d of the previous server to exit: %w", file.PID, err)
		}
	}
}

// ownsProcess reports whether a process belongs to the instance's user. Without this check a kernel thread would
// look like an exiting server.
func (e *Engine) ownsProcess(pid int) bool {
	info, err := os.Stat("/proc/" + strconv.Itoa(pid))
	return err == nil && dbuser.Of(info, dbuser.User{UID: -1}).UID == e.user.UID
}

// serverCommand builds the postmaster's command. It runs in its own session without a pipe to the agent, so it
// survives the agent and signals to the agent's process group.
func (e *Engine) serverCommand(output *os.File, more []pgconf.Setting) *exec.Cmd {
	//nolint:noctx // The server outlives every context of the agent.
	cmd := exec.Command(filepath.Join(e.inst.BinDir(), "postgres"), e.serverArgs(more)...)
	cmd.Dir = "/"
	// LANGUAGE is for the tools whose output the agent reads. In the server it would override lc_messages.
	cmd.Env = slices.DeleteFunc(e.inst.Environment(), func(v string) bool { return strings.HasPrefix(v, "LANGUAGE=") })
	// Backends must not inherit the agent's protection from the OOM killer.
	cmd.Env = append(cmd.Env, "PG_OOM_ADJUST_FILE=/proc/self/oom_score_adj", "PG_OOM_ADJUST_VALUE=0")
	cmd.Stdout = output
	cmd.Stderr = output
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: dbuser.AwaitCredential(e.user), Setsid: true}
	return cmd
}

func (e *Engine) serverArgs(more []pgconf.Setting) []string {
	args := []string{"-D", e.cfg.DataDir}
	config := slices.Concat([]pgconf.Setting{{Name: "config_file", Value: e.inst.Path(pgconf.RunFile)}}, e.preload, more)
	if e.inst.Major() == "15" {
		config = append(config, pgconf.Setting{Name: pgconf.TriggerFile, Value: ""})
	}
	for _, s := range slices.Concat(config, e.inst.ListenSettings(), pgconf.FixedSettings(), pgconf.RecoverySettings()) {
		args = append(args, "-c", s.Name+"="+s.Value)
	}
	if e.applyDelay > 0 { // The last value wins.
		args = append(args, "-c", fmt.Sprint("recovery_min_apply_delay=", e.applyDelay.Milliseconds()))
	}
	return args
}

// lastLog returns the end of the server's log, for the error of a start that failed.
func (e *Engine) lastLog() string {
	text, err := postmaster.ReadFrom(e.cfg.LogFile, 0)
	if err != nil {
		return "no log: " + err.Error()
	}
	return joinLastLines(text)
}

// awaitReady waits until the server accepts connections: for a standby, until it is consistent.
func (e *Engine) awaitReady(ctx context.Context, r *postmaster.Run) error {
	ticker := time.NewTicker(postmaster.PollInterval)
	defer ticker.Stop()
	watch := postmaster.StartWatch{Run: r, DataDir: e.cfg.DataDir}
	defer watch.Close()
	for {
		if watch.Poll() == "ready" && e.acceptsConnections(r) {
			r.WasReady.Store(true)
			return e.ensureGate() // The server has written its command line meanwhile.
		}
		select {
		case <-r.Gone:
			watch.Poll()
			return fmt.Errorf("start the server: it exited during startup: %w", e.exitCause(ctx, r))
		case <-ctx.Done():
			return fmt.Errorf("wait for the server to accept connections: %w", context.Cause(ctx))
		case <-ticker.C:
		}
	}
}

func (e *Engine) acceptsConnections(r *postmaster.Run) bool {
	file, isOwn, _ := r.OwnPidFile(e.cfg.DataDir)
	return isOwn && file.State == "ready"
}

// ensureRunning returns the server that the agent controls, starting a standby if none runs. A server started outside
// the agent is restarted, because its commits cannot be controlled. Only Promote tries adoption first (adoptOrStart).
func (e *Engine) ensureRunning(ctx context.Context) (*postmaster.Run, error) {
	return e.ensureRunningWith(ctx, e.awaitReady)
}

// ensureRunningWith is ensureRunning with another way to wait until the server accepts connections.
func (e *Engine) ensureRunningWith(
	ctx context.Context, awaitReady func(context.Context, *postmaster.Run) error,
) (*postmaster.Run, error) {
	r, err := e.currentRun()
	if err != nil {
		return nil, err
	}
	if r != nil && !r.Governed() {
		if err := e.checkRestartable(ctx, r); err != nil {
			return nil, fmt.Errorf("the running server was not started by the agent and could not be started by it; "+
				"it is left as it is: %w", err)
		}
		e.log.WarnContext(ctx, "server was not started by the agent; restarting it as a standby", slog.String("run", r.ID))
		if err := e.stopServer(ctx, r); err != nil {
			return nil, err
		}
		r = nil
	}
	if r == nil {
		if err := e.inst.CheckUsable(); err != nil {
			return nil, err
		}
		if r, err = e.startStandby(ctx, pgconf.RunSettings{}); err != nil {
			return nil, err
		}
	}
	if err = awaitReady(ctx, r); err != nil && e.mayNeedRecovery(ctx) {
		if r, err = e.startStandby(ctx, pgconf.RunSettings{}); err == nil {
			err = awaitReady(ctx, r)
		}
	}
	if err != nil {
		if errors.Is(context.Cause(ctx), engine.ErrFenced) && r != nil {
			e.killFenced(ctx, r)
		}
		return nil, err
	}
	return r, nil
}

// killFenced kills a server that started while Fence was scanning processes.
func (e *Engine) killFenced(ctx context.Context, r *postmaster.Run) {
	e.expectExit(r)
	if err := e.killServer(context.WithoutCancel(ctx), 0); err != nil {
		e.log.ErrorContext(ctx, "could not kill a server that started during a fence", slog.Any("error", err))
	}
}
