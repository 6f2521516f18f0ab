//go:build linux

package checks

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// notCopiedPattern matches the paths in a data directory that neither tool reads. Go and PostgreSQL both evaluate it.
const notCopiedPattern = `(^|/)(pgsql_tmp|pg_internal\.init)|` +
	`^pg_(dynshmem|notify|replslot|serial|snapshots|stat_tmp|subtrans)/|` +
	`^(backup_label|backup_manifest|tablespace_map|postmaster\.(pid|opts)|(postgresql\.auto\.conf|current_logfiles)\.tmp)$`

var (
	notCopied = regexp.MustCompile(notCopiedPattern)
	// bulkDir matches the directories whose number of files grows with the database.
	bulkDir = regexp.MustCompile(`^(base/\d+|pg_tblspc/\d+/PG_[^/]+/\d+|pg_wal/archive_status)$`)
)

// RejoinFiles is the result of a scan of this host's data.
type RejoinFiles struct {
	Inaccessible []dbuser.Inaccessible
	Visited      int // files and directories
}

// ScanRejoinFiles finds what the server's user cannot read or write in the data directory, the WAL and the tablespaces.
// Unless full is set, it leaves out the directories of the databases.
func ScanRejoinFiles(ctx context.Context, in *instance.Instance, full bool) (RejoinFiles, error) {
	roots := []string{"."}
	if _, err := os.Readlink(in.Path("pg_wal")); err == nil {
		roots = append(roots, "pg_wal")
	}
	spaces, failed := instance.OwnTablespaces(in.Cfg.DataDir)
	for oid := range spaces {
		roots = append(roots, "pg_tblspc/"+oid)
	}
	var files RejoinFiles
	for _, root := range roots {
		found, err := in.User.FindInaccessible(ctx, in.Path(root), func(rel string) bool {
			files.Visited++
			return !full && bulkDir.MatchString(filepath.Join(root, rel))
		})
		files.Inaccessible = append(files.Inaccessible, found...)
		failed = errors.Join(failed, err)
	}
	files.Inaccessible = slices.DeleteFunc(files.Inaccessible, func(f dbuser.Inaccessible) bool {
		rel := relativePath(in, f.Path)
		return (f.Readable && !isRewound(rel)) || (notCopied.MatchString(rel) && !filesys.IsDir(f.Path))
	})
	return files, failed
}

// isRewound reports whether pg_rewind finds a path in its target. The host's own files are moved away first.
func isRewound(rel string) bool { return rel == "." || hostfiles.BelongsToDatabase(rel) }

func relativePath(in *instance.Instance, path string) string {
	rel, _ := filepath.Rel(in.Cfg.DataDir, path)
	return rel
}

// FileWarnings describes those findings of earlier scans that still apply, and sockets in the data directory.
func FileWarnings(in *instance.Instance, found []dbuser.Inaccessible) (all []engine.Warning) {
	for _, kind := range []struct {
		readable     bool
		verb, effect string
	}{
		{false, "read", "pg_rewind and clones from this host can fail, and leave the pair without a mirror"},
		{true, "write", "this host may need a full clone instead of pg_rewind after a failover"},
	} {
		var paths []string
		for _, f := range found {
			if f.Readable == kind.readable && in.User.CheckWritableIfExists(f.Path) != nil {
				paths = append(paths, strings.ToValidUTF8(f.Path, "?"))
			}
		}
		slices.Sort(paths)
		if len(paths) > 0 {
			all = append(all, warning.RejoinFiles.With(fmt.Sprintf("user %s cannot %s %s, so %s", in.User.Name, kind.verb,
				engine.JoinFew(slices.Compact(paths)), kind.effect),
				"move that out of the database's directories, or give "+in.User.Name+" access"))
		}
	}
	for _, dir := range in.SocketDirs() {
		if target, err := filepath.EvalSymlinks(dir); in.Cfg.Rejoin.AllowRewind && err == nil &&
			(filesys.IsWithin(in.Cfg.DataDir, dir) || filesys.IsWithin(in.Cfg.DataDir, target)) {
			all = append(all, warning.RejoinFiles.With("pg_rewind cannot read the socket in "+dir+
				", so the partner may need a full clone after a failover to this host",
				"keep socket_dir and socket_dirs outside the data directory, then restart the agent and the pair"))
		}
	}
	return all
}
