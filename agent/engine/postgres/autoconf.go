//go:build linux

package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/internal/owner"
)

// autoConf is what ALTER SYSTEM writes, and what wins over every other file.
const autoConf = "postgresql.auto.conf"

// ownRecovery takes out of postgresql.auto.conf what would steer a copy. pg_basebackup -R writes there whom to follow:
// the copy would go on asking a host that may not be the pair's primary. Tools for backups write there where to stop
// replaying: a server that somebody starts without the agent would obey. Only while no server runs, because ALTER
// SYSTEM writes the same file.
func (e *Engine) ownRecovery(ctx context.Context) error {
	files, err := owner.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	text, err := files.Root.ReadFile(autoConf)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the recovery settings: %w", err)
	}
	kept, taken := withoutRecovery(text)
	if len(taken) == 0 {
		return nil
	}
	if err := files.Write(autoConf, kept, 0o600, true); err != nil {
		return err
	}
	e.log.InfoContext(ctx, "removed from "+autoConf+": the agent manages a standby's recovery settings",
		slog.String("settings", strings.Join(taken, "; ")))
	return nil
}

// withoutRecovery splits a configuration into what is kept and the lines that would steer a copy. A connection is
// named without its value, which may hold a password.
func withoutRecovery(text []byte) (kept []byte, taken []string) {
	for line := range bytes.Lines(text) {
		key, _ := configLine(string(line))
		switch {
		case key == "primary_conninfo":
			taken = append(taken, key)
		case steersReplay(key):
			taken = append(taken, strings.TrimSpace(string(line)))
		default:
			kept = append(kept, line...)
		}
	}
	return kept, taken
}

// resetRecovery resets in a pair's running server what ALTER SYSTEM has set and would steer a copy. It wins over what
// the agent sets, which waits until the server has that; and the next start by somebody else would obey it.
func (e *Engine) resetRecovery(ctx context.Context, r *run, ask asks) error {
	if !r.governed() {
		return nil
	}
	names, err := column(ask(`select distinct name from pg_file_settings where sourcefile like '%/' || $1 order by name`,
		autoConf))
	if err != nil {
		return err
	}
	reset := false
	for _, name := range names {
		if !steersReplay(name) {
			continue
		}
		if _, err := ask("alter system reset " + name); err != nil {
			return fmt.Errorf("reset %s, which a start without the agent would obey: %w", name, err)
		}
		reset = true
		e.log.InfoContext(ctx, "reset in "+autoConf+": the agent manages a standby's recovery settings",
			slog.String("setting", name))
	}
	if reset {
		return r.Send(unix.SIGHUP)
	}
	return nil
}
