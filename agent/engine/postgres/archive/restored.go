//go:build linux

package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
)

const (
	// RestoreStep begins pgconf.IncompleteFile in a restored backup.
	RestoreStep = "restore"
	// discardedMark is the content of that file after DiscardRestored.
	discardedMark = RestoreStep + " discarded\n"
)

func readMark(in *instance.Instance) string {
	text, _ := os.ReadFile(in.Path(pgconf.IncompleteFile)) // Complete data has no such file.
	return string(text)
}

// IsRestoring reports whether the data is a restored backup that has not caught up with the primary.
func IsRestoring(in *instance.Instance) bool { return strings.HasPrefix(readMark(in), RestoreStep) }

// IsDiscarded reports whether the data is what DiscardRestored has left, which must never be started.
func IsDiscarded(in *instance.Instance) bool { return readMark(in) == discardedMark }

// DiscardRestored deletes the WAL and the databases of a restored backup whose server is stopped. The host's
// configuration and the link to its WAL disk stay for the next clone.
func DiscardRestored(in *instance.Instance) error {
	files, err := dbuser.Open(in.Cfg.DataDir, in.User)
	if err != nil {
		return err
	}
	defer files.Close()
	wal, err := dbuser.Open(in.Path("pg_wal"), in.User)
	if err != nil {
		return err
	}
	defer wal.Close()
	// The WAL goes first, to make room on a full disk. PostgreSQL notices missing WAL, but not missing tables.
	names, err := fs.Glob(wal.Root.FS(), strings.Repeat("[0-9A-F]", 24))
	for _, name := range names {
		err = errors.Join(err, wal.Root.Remove(name))
	}
	if err = errors.Join(err, files.Write(pgconf.IncompleteFile, []byte(discardedMark), 0o600, true)); err == nil {
		err = files.Root.RemoveAll("base")
	}
	if err != nil {
		return fmt.Errorf("delete the restored backup: %w", err)
	}
	return nil
}
