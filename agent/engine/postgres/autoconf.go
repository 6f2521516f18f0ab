//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// stripRecoverySettings removes recovery settings from postgresql.auto.conf. pg_basebackup -R writes a primary_conninfo
// there, which may not point to the pair's primary. Backup tools write recovery targets, which a start without the
// agent would obey. The server must be stopped, because ALTER SYSTEM writes the same file.
func (e *Engine) stripRecoverySettings(ctx context.Context) error {
	files, err := dbuser.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	text, err := files.Root.ReadFile(pgconf.AutoConf)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the recovery settings: %w", err)
	}
	kept, taken := pgconf.WithoutRecovery(text)
	if len(taken) == 0 {
		return nil
	}
	if err := files.Update(pgconf.AutoConf, kept, 0o600, true); err != nil {
		return err
	}
	e.log.InfoContext(ctx, "removed from postgresql.auto.conf: the agent manages a standby's recovery settings",
		slog.String("settings", strings.Join(taken, "; ")))
	return nil
}

// resetRecovery resets recovery settings that ALTER SYSTEM has set on a running server. They would override the values
// that the agent waits for, and a start without the agent would obey them.
func (e *Engine) resetRecovery(ctx context.Context, r *postmaster.Run, ask sqlconn.BoundQueryFunc) error {
	if !r.Governed() {
		return nil
	}
	names, err := sqlconn.Column(ask(
		`select distinct name from pg_file_settings where sourcefile like '%/' || $1 order by name`,
		pgconf.AutoConf))
	if err != nil {
		return err
	}
	reset := false
	for _, name := range names {
		if !pgconf.ControlsRecovery(name) {
			continue
		}
		if _, err := ask("alter system reset " + name); err != nil {
			return fmt.Errorf("reset %s, which a start without the agent would obey: %w", name, err)
		}
		reset = true
		e.log.InfoContext(ctx, "reset in postgresql.auto.conf: the agent manages a standby's recovery settings",
			slog.String("setting", name))
	}
	if reset {
		return r.Send(unix.SIGHUP)
	}
	return nil
}
