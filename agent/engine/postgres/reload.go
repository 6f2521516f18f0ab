//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// The agent holds and releases commits by rewriting a file and reloading the server. Two things that have nothing to
// do with the pair must not prevent that:
//
//   - A full disk: the file has a preallocated spare.
//   - An error in postgresql.conf, for which PostgreSQL rejects the whole reload: the run file is then "frozen", which
//     means that it holds the last valid settings instead of including postgresql.conf, until that file is valid again.
//     An adopted server reads postgresql.conf directly, so there the check fails instead.

const (
	// spareSize is the space, in bytes, for a frozen run file with a long configuration.
	spareSize = 64 << 10
	// reloadTimeout bounds the wait for a server to load new settings.
	reloadTimeout = 5 * time.Second
	// diagnoseDelay is how long a reload may take before the configuration is searched for errors.
	diagnoseDelay = 20 * time.Millisecond

	frozenBegin = "# The configuration has errors. These are its last valid settings:\n"
	frozenEnd   = "# End of the last valid settings.\n"
)

// knownSettings caches the configuration as the readiness checks last read it.
type knownSettings struct {
	mu    sync.Mutex
	seen  string // the administrator's settings, valid or not
	valid string // the run's header and the last valid settings; "" while unknown
	state string // every line, to notice changes

	runFile sync.Mutex // held while the run file is rewritten
}

// writeRunFile writes run.conf for the next start or reload. It needs no fsync, because no other run reads it.
func (e *Engine) writeRunFile(s pgconf.RunSettings) error { return e.writeRunFileWith(s, "") }

// writeRunFileWith is writeRunFile for a file that is frozen with the valid settings, unless those are "".
func (e *Engine) writeRunFileWith(s pgconf.RunSettings, valid string) error {
	if s.Upstream != "" {
		e.forgetEarlyCrash() // From here on its WAL is the upstream's.
	}
	files, err := dbuser.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	if err := e.ensureSlotLimit(files); err != nil {
		e.log.Warn("could not adjust max_slot_wal_keep_size to the free space", slog.Any("error", err))
	}
	e.known.runFile.Lock()
	defer e.known.runFile.Unlock()
	text := pgconf.RunText(e.inst.AdminFile(), e.cfg.Settings, s)
	if valid != "" {
		text = e.freezeText(text, valid)
	}
	return files.Write(pgconf.RunFile, []byte(text), 0o600, false)
}

// rewriteRunFile is writeRunFile for a running server. On a full disk it does not leave freezing to repairReload,
// because the first write frees the rest of the spare, and other writers take that space before the second.
func (e *Engine) rewriteRunFile(ctx context.Context, r *postmaster.Run, s pgconf.RunSettings) error {
	if dbuser.CheckFreeSpace(e.cfg.DataDir, spareSize) != nil {
		_, invalid := e.plainCommits(ctx)
		valid := e.validSettings(r)
		// If this write fails, the short file below makes an earlier frozen file the spare for repairReload.
		if errors.Is(invalid, errCannotStart) && valid != "" && e.writeRunFileWith(s, valid) == nil {
			e.logFrozen(ctx)
			return nil
		}
	}
	return e.writeRunFile(s)
}

// applySettings changes a running server's settings and waits until they are in effect.
func (e *Engine) applySettings(ctx context.Context, r *postmaster.Run, s pgconf.RunSettings) error {
	var err error
	s.Logical, err = checks.LogicalSettings(ctx, e.inst, r, e.actionConn.Bind(r), s.Commits)
	if err != nil {
		return err
	}
	if r.Adopted.Load() {
		if err = e.cacheAdoptedSettings(ctx, r); err == nil {
			err = e.writeAdopted(r, s)
		}
	} else {
		err = e.rewriteRunFile(ctx, r, s)
	}
	if err == nil {
		err = r.Send(unix.SIGHUP)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, engine.ScaleTimeout(ctx, reloadTimeout), sqlconn.ErrNotTaken)
	defer cancel()
	for began, diagnosed := clock.Now(), false; ; {
		other, err := e.pendingSetting(ctx, r, s.Pairs())
		if err != nil || other == "" {
			return err
		}
		if !diagnosed && clock.Since(began) >= diagnoseDelay {
			diagnosed = true
			if err := e.repairReload(ctx, r); err != nil {
				return err
			}
		}
		if err := postmaster.Pause(ctx); err != nil {
			return fmt.Errorf("set %s in %s: %w; check the server log for configuration errors; if postgresql.auto.conf "+
				"overrides the setting, run ALTER SYSTEM RESET %s",
				other, e.inst.Path(r.SettingsFile()), err, other)
		}
	}
}

// pendingSetting returns the name of a wanted setting that is not in force, or "".
func (e *Engine) pendingSetting(ctx context.Context, r *postmaster.Run, wanted []pgconf.Setting) (string, error) {
	rows, err := e.actionConn.Query(ctx, r, `select current_setting('synchronous_standby_names'),
		current_setting('primary_conninfo'), current_setting('primary_slot_name'), pg_is_in_recovery()`)
	if err != nil {
		return "", err
	}
	if r.Adopted.Load() && !rows[0].Bool(3) {
		wanted = wanted[:1] // postgresql.auto.conf may still name an upstream, which a primary ignores.
	}
	for i, want := range wanted {
		if rows[0].Text(i) != want.Value {
			return want.Name, nil
		}
	}
	return "", nil
}

// repairReload tries to fix the cause of an ineffective reload, and reloads again.
func (e *Engine) repairReload(ctx context.Context, r *postmaster.Run) error {
	files, err := checks.ReadConfigRows(ctx, e.actionConn.Bind(r))
	switch {
	case err != nil:
		return err
	case !files.Loadable():
		if err = e.checkFreeze(r, files); err == nil {
			err = e.freezeRunFile(ctx, r)
		}
	case r.Adopted.Load() && files.Last("synchronous_standby_names").File != r.AdoptedPath():
		err = e.ensureGate() // This moves the agent's include after any lines appended since.
	default:
		return nil // The server is only slow.
	}
	if err != nil {
		return err
	}
	return r.Send(unix.SIGHUP)
}

// checkReload is the dry run of applySettings.
func (e *Engine) checkReload(_ context.Context, a *attempt) error {
	r := a.run
	if err := e.checkAutoConf(); err != nil || !r.Governed() {
		return err // A server that the agent does not control is restarted first, with new files.
	}
	size := len(pgconf.RunText(e.inst.AdminFile(), e.cfg.Settings, pgconf.RunSettings{Commits: pgconf.HeldForNobody}))
	switch last := a.files.Last("synchronous_standby_names"); {
	case !a.files.Loadable():
		if err := e.checkFreeze(r, a.files); err != nil {
			return supervisor.WithRemedy(err, "correct the file")
		}
		size += len(frozenBegin + e.validSettings(r) + frozenEnd)
	case last.File != e.inst.Path(pgconf.RunFile) && last.File != r.AdoptedPath():
		return supervisor.WithRemedy(fmt.Errorf("synchronous_standby_names in %s overrides the agent's", last.File),
			"remove it there, and keep the agent's include the last line of "+e.inst.AdminFile())
	}
	files, err := dbuser.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	return supervisor.WithRemedy(files.CheckWrite(r.SettingsFile(), size), storageRemedy)
}

// checkAutoConf fails if ALTER SYSTEM overrides the agent's synchronous_standby_names.
func (e *Engine) checkAutoConf() error {
	if value, set := pgconf.ReadFiles(e.inst.Path(pgconf.AutoConf))["synchronous_standby_names"]; set {
		return fmt.Errorf("%w: %s sets synchronous_standby_names = '%s', which overrides the agent's; run ALTER SYSTEM "+
			"RESET synchronous_standby_names and reload the server", errGateOpen, pgconf.AutoConf, value)
	}
	return nil
}

// checkFreeze fails unless freezing the run file would make a configuration with errors loadable.
func (e *Engine) checkFreeze(r *postmaster.Run, files checks.ConfigRows) error {
	// The server always reads the run file, whose errors have no source, and postgresql.auto.conf.
	wrong := files.FirstError(func(s checks.ConfigRow) bool {
		return s.File == "" || filepath.Base(s.File) == pgconf.AutoConf
	})
	if wrong == "" && (!r.Managed || e.validSettings(r) == "") {
		wrong = files.FirstError(func(checks.ConfigRow) bool { return true })
	}
	if wrong != "" {
		return fmt.Errorf("%w: %s", sqlconn.ErrUnloadable, wrong)
	}
	return nil
}

// freezeRunFile replaces the run file's include of postgresql.conf with the last valid settings.
func (e *Engine) freezeRunFile(ctx context.Context, r *postmaster.Run) error {
	valid := e.validSettings(r)
	if valid == "" {
		return fmt.Errorf("%w: its last valid settings are unknown", sqlconn.ErrUnloadable)
	}
	e.logFrozen(ctx)
	return e.editRunFile(func(text string) string { return e.freezeText(text, valid) })
}

func (e *Engine) logFrozen(ctx context.Context) {
	e.log.WarnContext(ctx, "the configuration has errors; the server is reloaded with its last valid settings",
		slog.String("config", e.inst.AdminFile()))
}

func (e *Engine) freezeText(text, valid string) string {
	return strings.Replace(text, pgconf.IncludeAdmin(e.inst.AdminFile()), frozenBegin+valid+frozenEnd, 1)
}

// thawRunFile undoes freezeRunFile, and does nothing if the run file is not frozen.
func (e *Engine) thawRunFile(r *postmaster.Run) error {
	thawed := false
	err := e.editRunFile(func(text string) string {
		before, rest, _ := strings.Cut(text, frozenBegin)
		_, after, found := strings.Cut(rest, frozenEnd)
		if thawed = found; !found {
			return text
		}
		return before + pgconf.IncludeAdmin(e.inst.AdminFile()) + after
	})
	if err != nil || !thawed {
		return err
	}
	return r.Send(unix.SIGHUP)
}

func (e *Engine) editRunFile(edit func(string) string) error {
	files, err := dbuser.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	e.known.runFile.Lock()
	defer e.known.runFile.Unlock()
	text, err := files.Root.ReadFile(pgconf.RunFile)
	if err != nil {
		return fmt.Errorf("read the server's settings: %w", err)
	}
	if changed := edit(string(text)); changed != string(text) {
		return files.Write(pgconf.RunFile, []byte(changed), 0o600, false)
	}
	return nil
}

// noteConfigRows saves valid settings for freezeRunFile, and triggers the slower checks if the configuration has
// changed.
func (e *Engine) noteConfigRows(ctx context.Context, r *postmaster.Run, files checks.ConfigRows) {
	own := pgconf.Format(files.Administrators(e.cfg.DataDir))
	valid := r.RunNote() + own
	state := fmt.Sprint(files)
	// A frozen run file includes none of the administrator's lines.
	usable := r.Managed && own != "" && files.Loadable()
	k := &e.known
	k.mu.Lock()
	changed := k.state != "" && k.state != state
	save := usable && k.valid != valid
	// A row for a syntax error has no setting.
	k.seen = own + files.FirstError(func(checks.ConfigRow) bool { return true })
	k.state = state
	if save {
		k.valid = valid
	}
	k.mu.Unlock()
	if changed {
		e.warnings.Expire()
		e.health.expireLogin()
	}
	if name := e.inst.StateFile(agentfile.Settings); save && name != "" {
		err := filesys.Replace(name, []byte(valid), false)
		if err != nil {
			e.log.WarnContext(ctx, "could not save the last valid settings for the agent's next start", slog.Any("error", err))
		}
	}
}

// validSettings returns the last valid settings of run r as lines of a configuration file, or "" if they are unknown.
func (e *Engine) validSettings(r *postmaster.Run) string {
	e.known.mu.Lock()
	text := e.known.valid
	e.known.mu.Unlock()
	if text == "" {
		saved, _ := os.ReadFile(e.inst.StateFile(agentfile.Settings)) // An earlier agent may have saved them.
		text = string(saved)
	}
	if !strings.HasPrefix(text, r.RunNote()) {
		return ""
	}
	return text
}

// reserveSpare preallocates the spare for the file that applySettings rewrites.
func (e *Engine) reserveSpare(r *postmaster.Run) error {
	e.gating.RLock() // LetGo removes the spares with the gate.
	defer e.gating.RUnlock()
	files, err := dbuser.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	if !r.Governed() || !files.Has(pgconf.RestFile) {
		return nil
	}
	return files.Reserve(r.SettingsFile(), spareSize)
}

// configurationWarnings keeps the spare and a frozen run file up to date, and reports a mirror that could not start
// again. On a primary the check of the handover reports that.
func (e *Engine) configurationWarnings(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	if err := e.reserveSpare(r); err != nil {
		e.log.DebugContext(ctx, "could not reserve space for changing settings on a full disk",
			slog.Any("error", err)) // checkReload reports the consequence.
	}
	if _, invalid := e.plainCommits(ctx); invalid == nil && r.Managed {
		if err := e.thawRunFile(r); err != nil {
			return nil, err
		}
	}
	rows, err := ask(ctx, "select pg_is_in_recovery()")
	if err != nil || !rows[0].Bool(0) {
		return nil, err
	}
	overrides, err := checks.RecoveryOverrideWarnings(ctx, r, ask)
	if err != nil {
		return nil, err
	}
	if len(overrides) > 0 {
		if err := errors.Join(e.ensureGate(), r.Send(unix.SIGHUP)); err != nil {
			e.log.WarnContext(ctx, "could not move the agent's include to the end", slog.Any("error", err))
		}
	}
	if err = e.checkRestart(ctx, &attempt{run: r, ask: ask}); !errors.Is(err, errCannotStart) {
		return overrides, err
	}
	return append(overrides, warning.ConfigInvalid.If(true).With(err.Error(), "correct the configuration")), nil
}
