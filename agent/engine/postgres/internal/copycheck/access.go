//go:build linux

package copycheck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"

	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/internal/textlist"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/instance"
)

// errNoAccess is no damage, because an operator can fix it without a clone.
var errNoAccess = errors.New("the server cannot read or write its own files")

// serverName matches the names of PostgreSQL's own files and directories in the places that checkAccess visits. The
// server never opens any other file there.
var serverName = regexp.MustCompile(
	`^([0-9A-F]+(_fsm|_vm|_init)?(\.\d+)?|\.|members|offsets|pg_filenode\.map|PG_VERSION)$`)

// checkAccess returns an errNoAccess if the server's user is denied a file with relations or the status of
// transactions. A standby may run for days without opening such a file, and exit when it is promoted.
func checkAccess(ctx context.Context, in *instance.Instance) error {
	var roots, denied []string
	for _, name := range []string{"base", "global", "pg_commit_ts", "pg_multixact", "pg_subtrans", "pg_xact"} {
		roots = append(roots, in.Path(name))
	}
	for _, space := range fsutil.Subdirectories(in.Path("pg_tblspc"), "") {
		roots = append(roots, fsutil.Subdirectories(space, "PG_"+in.Major()+"_")...)
	}
	isForeign := func(rel string) bool { return !serverName.MatchString(filepath.Base(rel)) }
	for _, root := range roots {
		found, err := in.User.FindInaccessible(ctx, root, isForeign)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // A tablespace may have been dropped.
			return fmt.Errorf("check the access to %s: %w", root, err)
		}
		for _, f := range found {
			denied = append(denied, f.Path)
		}
	}
	if len(denied) == 0 {
		return nil
	}
	return fmt.Errorf("%w; give user %s access to %s", errNoAccess, in.User.Name, textlist.JoinFew(denied))
}
