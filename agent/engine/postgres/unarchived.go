//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/postgres/internal/postmaster"
	"github.com/witnessd/witnessd/internal/clock"
)

// With archive_mode = on, a standby archives nothing, recycles segments that still await archiving, and treats received
// WAL as archived. A segment that a primary has not archived when it stops would therefore leave a permanent gap that
// point-in-time recovery cannot pass.

const (
	// archiverTimeout is how long the archiver may make no progress after the shutdown checkpoint.
	archiverTimeout = 30 * time.Second
	// archiverPollInterval is how often its progress is checked.
	archiverPollInterval = 50 * time.Millisecond
)

// awaitArchiver waits for the server to exit after its shutdown checkpoint while the archiver makes progress. A
// promotion of this host interrupts the wait, and the next server continues archiving.
func (e *Engine) awaitArchiver(ctx context.Context, r *postmaster.Run) error {
	e.archiving.Store(1)
	defer e.archiving.Store(0)
	ticker := time.NewTicker(archiverPollInterval)
	defer ticker.Stop()
	for left, moved := -1, clock.Now(); ; {
		select {
		case <-r.Gone:
			return e.reapOrphans(ctx)
		case <-e.closing:
			return nil // The archiver continues without the agent.
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-ticker.C:
		}
		if e.promoting.Load() > 0 {
			return e.awaitExit(ctx, r, 0)
		}
		waiting, err := e.listUnarchived()
		if err != nil {
			return err
		}
		if len(waiting) != left {
			left, moved = len(waiting), clock.Now()
			e.archiving.Store(int64(max(1, left)))
		}
		timeout := archiverTimeout
		if left == 0 {
			timeout = handoverExitTimeout // Something other than the archiver delays the exit.
		}
		if clock.Now().Sub(moved) >= timeout {
			return e.awaitExit(ctx, r, 0)
		}
	}
}

// listUnarchived returns the WAL files that await archiving, in the archiver's order.
func (e *Engine) listUnarchived() ([]string, error) {
	entries, err := os.ReadDir(e.inst.Path("pg_wal/archive_status"))
	if err != nil {
		return nil, fmt.Errorf("list unarchived WAL: %w", err)
	}
	var names []string
	for _, entry := range entries {
		if name, ready := strings.CutSuffix(entry.Name(), ".ready"); ready {
			names = append(names, name)
		}
	}
	slices.SortStableFunc(names, func(a, b string) int { // Timeline history files come first.
		if x, y := strings.HasSuffix(a, ".history"), strings.HasSuffix(b, ".history"); x != y {
			if x {
				return -1
			}
			return 1
		}
		return strings.Compare(a, b)
	})
	return names, nil
}

// archiveRemaining runs archive_command for a stopped former primary's remaining WAL before it becomes a standby.
// Failures are logged and must not block the rejoin.
func (e *Engine) archiveRemaining(ctx context.Context) {
	names, err := e.listUnarchived()
	if err != nil || len(names) == 0 {
		return
	}
	ctx, cancel := context.WithTimeoutCause(ctx, archiverTimeout, errors.New("archive_command takes too long"))
	defer cancel()
	mode, err := e.configuredValue(ctx, "archive_mode")
	if err == nil && mode != "on" {
		return // Archiving is off, or "always", in which case a standby archives too.
	}
	command := ""
	if err == nil {
		command, err = e.configuredValue(ctx, "archive_command")
	}
	left := names
	if err == nil { // A rejected file, often a duplicate, must not block the others.
		left = slices.DeleteFunc(names, func(name string) bool {
			failed := e.archiveFile(ctx, command, name)
			err = cmp.Or(err, failed)
			return failed == nil
		})
	}
	if len(left) > 0 {
		e.log.ErrorContext(ctx, "the archive lacks WAL files that this host, now a mirror, does not keep: point-in-time "+
			"recovery cannot pass the gap; take a new base backup", slog.String("files", strings.Join(left, ", ")),
			slog.Any("error", err))
	}
}

// configuredValue returns a setting's value in a server that the agent starts.
func (e *Engine) configuredValue(ctx context.Context, name string) (string, error) {
	if value, set := e.cfg.Settings[name]; set {
		return value, nil
	}
	return e.inst.PlainValue(ctx, name)
}

// archiveFile runs archive_command for one file, as the archiver does.
func (e *Engine) archiveFile(ctx context.Context, command, name string) error {
	if command == "" {
		return errors.New("archive_command is not set")
	}
	runtime.LockOSThread() // Pdeathsig is tied to the thread that started the child.
	defer runtime.UnlockOSThread()
	line := strings.NewReplacer("%p", "pg_wal/"+name, "%f", name, "%%", "%").Replace(command)
	cmd := e.inst.Command(ctx, "postgres")
	cmd.Path, cmd.Args, cmd.Dir = "/bin/sh", []string{"sh", "-c", line}, e.cfg.DataDir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", line, err, strings.TrimSpace(string(out)))
	}
	status := e.inst.Path("pg_wal/archive_status/" + name)
	if err := unix.Rename(status+".ready", status+".done"); err != nil {
		return fmt.Errorf("mark %s as archived: %w", name, err)
	}
	return nil
}
