//go:build linux

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/internal/instance"
)

// pushTimeout bounds PushRemaining.
const pushTimeout = 30 * time.Second

// ListReady returns the WAL files that await archiving, in the archiver's order.
func ListReady(in *instance.Instance) ([]string, error) {
	entries, err := os.ReadDir(in.Path("pg_wal/archive_status"))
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

// PushRemaining runs archive_command for a stopped former primary's remaining WAL before it becomes a standby.
// Failures are logged and must not block the rejoin.
func PushRemaining(ctx context.Context, in *instance.Instance) {
	names, err := ListReady(in)
	if err != nil || len(names) == 0 {
		return
	}
	ctx, cancel := context.WithTimeoutCause(ctx, pushTimeout, errors.New("archive_command takes too long"))
	defer cancel()
	mode, err := configuredValue(ctx, in, "archive_mode")
	if err == nil && mode != "on" {
		return // Archiving is off, or "always", in which case a standby archives too.
	}
	command := ""
	if err == nil {
		command, err = configuredValue(ctx, in, "archive_command")
	}
	left := names
	if err == nil { // A rejected file, often a duplicate, must not block the others.
		left = slices.DeleteFunc(names, func(name string) bool {
			failed := archiveFile(ctx, in, command, name)
			err = cmp.Or(err, failed)
			return failed == nil
		})
	}
	if len(left) > 0 {
		in.Log.ErrorContext(ctx, "the archive lacks WAL files that this host, now a mirror, does not keep: point-in-time "+
			"recovery cannot pass the gap; take a new base backup", slog.String("files", strings.Join(left, ", ")),
			slog.Any("error", err))
	}
}

// configuredValue returns a setting's value in a server that the agent starts.
func configuredValue(ctx context.Context, in *instance.Instance, name string) (string, error) {
	if value, set := in.Cfg.Settings[name]; set {
		return value, nil
	}
	return in.PlainValue(ctx, name)
}

// archiveFile runs archive_command for one file, as the archiver does.
func archiveFile(ctx context.Context, in *instance.Instance, command, name string) error {
	if command == "" {
		return errors.New("archive_command is not set")
	}
	line := strings.NewReplacer("%p", "pg_wal/"+name, "%f", name, "%%", "%").Replace(command)
	if err := in.RunShell(ctx, "archive_command for "+name, line, in.Cfg.DataDir); err != nil {
		return err
	}
	return setStatus(in, name, ".ready", ".done")
}

// setStatus renames a WAL file's entry in archive_status.
func setStatus(in *instance.Instance, name, from, to string) error {
	status := in.Path("pg_wal/archive_status/" + name)
	return in.User.Do(func() error { return os.Rename(status+from, status+to) })
}
