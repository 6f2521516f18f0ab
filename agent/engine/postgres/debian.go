//go:build linux

package postgres

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/internal/owner"
)

// Debian's tools start and stop clusters too: pg_ctlcluster, a package's scripts, the unit postgresql@VERSION-NAME.
// What they start of a pair is a copy, by the restart gate; what they stop is told as stopped by somebody. Whether
// Debian starts a cluster at boot is in start.conf beside its configuration, which doctor sets to manual.

// bootNote ends the line by which doctor has taken the start at boot from Debian.
const bootNote = " # witness-agent starts it; it was auto"

// startAtBoot gives Debian the start at boot back, when the server is its administrator's again. Nobody else would
// start it then.
func (e *Engine) startAtBoot(ctx context.Context) {
	if _, _, ok := e.debianCluster(); !ok {
		return
	}
	dir := filepath.Dir(e.cfg.ConfigFile)
	name := filepath.Join(dir, "start.conf")
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return // As good as auto.
	}
	changed := strings.ReplaceAll(string(text), "manual"+bootNote, "auto")
	if err == nil && changed != string(text) {
		err = rewriteIn(dir, "start.conf", []byte(changed), e.user)
	}
	switch {
	case err != nil:
		e.log.WarnContext(ctx, "the server may not start at boot; write auto into Debian's start.conf",
			slog.String("file", name), slog.Any("error", err))
	case startMode(changed) != "auto":
		e.log.WarnContext(ctx, "the server will not start at boot; to change that, write auto into Debian's start.conf",
			slog.String("file", name), slog.String("says", startMode(changed)))
	}
}

// rewriteIn replaces a file of the administrator's, which keeps its owner and rights.
func rewriteIn(dir, name string, text []byte, user owner.User) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	info, err := root.Stat(name)
	if err != nil {
		return errors.Join(err, root.Close())
	}
	files := &owner.Files{Root: root, User: owner.Of(info, user)}
	defer files.Close()
	return files.Write(name, text, info.Mode().Perm(), true)
}
