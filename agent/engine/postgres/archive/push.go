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

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
)

// pushTimeout bounds PushRemaining.
const pushTimeout = 30 * time.Second

// ListReady returns the WAL files that await archiving, in the archiver's order.
func ListReady(in *instance.Instance) ([]string, error) {
	entries, err := os.ReadDir(in.Path(statusDir))
	if err != nil {
		return nil, fmt.Errorf("list unarchived WAL: %w", err)
	}
	var names []string
	for _, entry := range entries {
		if name, ok := strings.CutSuffix(entry.Name(), ready); ok {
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
	pushReady(ctx, in)
	if err := recordPushed(ctx, in); err != nil {
		in.Log.InfoContext(ctx, "could not record how far this host has archived its WAL", slog.Any("error", err))
	}
}

// recordPushed records, for the new primary, the first segment that a stopped primary has not marked as archived.
func recordPushed(ctx context.Context, in *instance.Instance) error {
	known := readRecord(in)
	statuses, err := os.ReadDir(in.Path(statusDir))
	if err != nil || len(statuses) == 0 || known.Unarchived != 0 {
		return err // It does not archive, or its statuses are still those of a standby.
	}
	c, err := in.ReadControl(ctx, in.Cfg.DataDir)
	if err != nil || !c.LastPrimary() {
		return err
	}
	files, err := listSegments(in, c.SegmentSize)
	files = slices.DeleteFunc(files, func(f walFile) bool { return f.status == done })
	if err != nil || len(files) == 0 {
		return err
	}
	if known.SystemID != c.SystemID {
		known = record{SystemID: c.SystemID}
	}
	oldest := slices.MinFunc(files, func(a, b walFile) int { return cmp.Compare(a.begin, b.begin) })
	known.Pushed = pgwal.Point{Timeline: c.Checkpoint.Timeline, At: oldest.begin}
	return writeRecord(in, known)
}

func pushReady(ctx context.Context, in *instance.Instance) {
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
		in.Log.WarnContext(ctx, "could not archive the remaining WAL; the new primary archives it, or reports a gap",
			slog.String("files", strings.Join(left, ", ")), slog.Any("error", err))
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
	return setStatus(in, name, ready, done)
}

// setStatus renames a WAL file's entry in archive_status.
func setStatus(in *instance.Instance, name, from, to string) error {
	status := in.Path(statusDir + "/" + name)
	return in.User.Do(func() error { return os.Rename(status+from, status+to) })
}
