//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/settings"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
)

func newRestartWarning(cause string) []engine.Warning {
	return []engine.Warning{warning.RestartImpossible.With("the server would not start again: "+cause,
		"fix that before you stop or restart it")}
}

// restartWarnings reports why the running server could not start again. A stalled server is then left running, because
// it still answers reads. It first repairs the agent's own TLS settings, which a start depends on.
func (e *Engine) restartWarnings(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	if err := e.maintainTLS(ctx, r, ask); err != nil {
		e.log.DebugContext(ctx, "could not update the TLS settings", slog.Any("error", err)) // The partner's probe warns.
	}
	rows, err := ask(ctx, `select pg_is_in_recovery(), current_setting('ssl')::bool, current_setting('ssl_cert_file'),
		current_setting('ssl_key_file')`)
	if err != nil {
		return nil, err
	}
	var unanswered error // A failed query proves nothing about the next start.
	_, cause := exec.LookPath(filepath.Join(e.inst.BinDir(), "postgres"))
	cause = cmp.Or(cause, e.checkDataDirMode(), e.checkStorage(ctx, &attempt{
		ask: func(ctx context.Context, sql string, args ...string) (rows []sqlconn.Row, _ error) {
			rows, unanswered = ask(ctx, sql, args...)
			return rows, unanswered
		},
	}))
	if rows[0].Bool(1) {
		cause = cmp.Or(cause, e.inst.CheckReadable(rows[0].Text(2)), e.inst.CheckKey(rows[0].Text(3)))
	}
	if cause == nil && !rows[0].Bool(0) { // configurationWarnings covers a standby.
		if cause = e.checkRestart(ctx, &attempt{run: r, ask: ask}); !errors.Is(cause, errCannotStart) {
			return nil, cause
		}
		return []engine.Warning{warning.RestartImpossible.With(cause.Error(), "correct the configuration")}, nil
	}
	if cause == nil || unanswered != nil {
		return nil, unanswered
	}
	return newRestartWarning(cause.Error()), nil
}

// preloadWarnings reports a missing library, which PostgreSQL's own check of the configuration does not notice.
func (e *Engine) preloadWarnings(
	ctx context.Context, _ *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	name, err := settings.MissingPreload(e.inst, func(sql string, args ...string) ([]sqlconn.Row, error) {
		return ask(ctx, sql, args...)
	})
	if name == "" {
		return nil, err
	}
	return newRestartWarning(fmt.Sprintf("%s names %q, which is not installed", settings.PreloadSetting, name)), nil
}

func (e *Engine) checkDataDirMode() error {
	info, err := os.Stat(e.cfg.DataDir)
	if err == nil && info.Mode()&0o027 != 0 {
		return fmt.Errorf("%s has mode %04o, but PostgreSQL needs 0700 or 0750", e.cfg.DataDir, info.Mode().Perm())
	}
	return err
}

// hungDiskWarnings reports a stalled server that waits in the kernel. Such a process survives SIGKILL, and no new
// server can start beside it. Only /proc is read, so this does not hang too.
func (e *Engine) hungDiskWarnings() []engine.Warning {
	found, _ := postmaster.ServerProcesses(e.cfg.DataDir)
	if slices.ContainsFunc(found.All(), func(p process.Process) bool { return p.State == 'D' }) {
		return newRestartWarning("it is waiting for a disk that does not respond")
	}
	return nil
}
