//go:build linux

package copycheck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// serverName matches the names of PostgreSQL's directories in the places that findDenied visits, and of the files
// that it writes there.
var serverName = regexp.MustCompile(`^([0-9A-F]+(_fsm|_vm|_init)?(\.\d{1,6})?|\.|members|offsets|pg_filenode\.map)$`)

// findDenied names the files with relations or the status of transactions that the server's user cannot read or write.
// A standby may run for days without opening such a file, and exit when it is promoted.
func findDenied(ctx context.Context, in *instance.Instance) (denied, err error) {
	var roots, paths []string
	for _, name := range []string{"base", "global", "pg_commit_ts", "pg_multixact", "pg_subtrans", "pg_xact"} {
		roots = append(roots, in.Path(name))
	}
	for _, space := range filesys.Subdirectories(in.Path("pg_tblspc"), "") {
		roots = append(roots, filesys.Subdirectories(space, "PG_"+in.Major()+"_")...)
	}
	isForeign := func(rel string) bool { return !serverName.MatchString(filepath.Base(rel)) }
	for _, root := range roots {
		found, err := in.User.FindInaccessible(ctx, root, isForeign)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // A tablespace may have been dropped.
			return nil, fmt.Errorf("check the access to %s: %w", root, err)
		}
		for _, f := range found {
			paths = append(paths, f.Path)
		}
	}
	if len(paths) > 0 {
		denied = fmt.Errorf("user %s cannot read or write %s", in.User.Name, engine.JoinFew(paths))
	}
	return denied, nil
}
