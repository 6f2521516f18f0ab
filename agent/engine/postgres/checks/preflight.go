//go:build linux

package checks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// listSQL lists a server's files with the functions that pg_rewind uses, and opens each: an empty one only if $2.
const listSQL = `with recursive tree(path, isdir, size) as (
		select '.', true, 0::bigint
		union all
		select path || '/' || name, s.isdir, s.size from (select path from tree where isdir offset 0) dirs,
			pg_ls_dir(path, true, false) name, pg_stat_file(path || '/' || name, true) s)
	select substr(path, 3), size, pg_read_binary_file(path, 0, 0, true) from tree
	where not isdir and substr(path, 3) !~ $1 and (size > 0 or $2)`

// ErrUnreadable means that the primary's server cannot read one of its own files.
var ErrUnreadable = errors.New("cannot read its own data directory")

// RejoinSource is a connection to the primary as the replication role.
type RejoinSource struct {
	Host string
	Conn *pgconn.PgConn
}

// listFiles streams the primary's files, because there may be millions.
func (s RejoinSource) listFiles(ctx context.Context, withEmpty bool, visit func(rel string, size int64)) error {
	args := sqlconn.TextParameters([]string{notCopiedPattern, strconv.FormatBool(withEmpty)})
	result := s.Conn.ExecParams(ctx, listSQL, args, nil, nil, nil)
	for result.NextRow() {
		row := sqlconn.Row(result.Values())
		size, _ := strconv.ParseInt(row.Text(1), 10, 64)
		visit(row.Text(0), size)
	}
	_, err := result.Close()
	// A missing privilege in SQL has the same code as one in the file system.
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && (e.File == "genfile.c" || e.Routine == "ReadDirExtended") {
		return fmt.Errorf("the server on %s %w (%s); on %s, move that file away or give the database's user access",
			s.Host, ErrUnreadable, e.Message, s.Host)
	}
	return err
}

// CheckReadable returns [ErrUnreadable] for a file that is likely to stop a base backup. That is no proof, because
// SQL follows links and a backup skips them. Empty files are left out, because opening a FIFO would block.
func (s RejoinSource) CheckReadable(ctx context.Context) error {
	return s.listFiles(ctx, false, func(string, int64) {})
}

// linkedDir matches the beginning of a path that may lead to another disk.
var linkedDir = regexp.MustCompile(`^(pg_wal|pg_tblspc/\d+)/`)

// FindRewindObstacle returns why pg_rewind would fail after it has begun to change this host's data, or "".
func (s RejoinSource) FindRewindObstacle(ctx context.Context, in *instance.Instance) (string, error) {
	files, err := ScanRejoinFiles(ctx, in, true)
	denied := map[string]bool{}
	blocked := ""
	for _, f := range files.Inaccessible {
		rel := relativePath(in, f.Path)
		// A file that the primary lacks is only deleted, for which its directory counts.
		denied[rel] = isRewound(rel)
		if denied[rel] && filesys.IsDir(f.Path) {
			blocked = rel
		}
	}
	growth := map[string]int64{} // pg_rewind deletes files only after it has copied the new ones.
	errList := s.listFiles(ctx, true, func(rel string, size int64) {
		if denied[rel] {
			blocked = rel
		}
		if info, err := os.Stat(in.Path(rel)); err == nil && isRewound(rel) {
			size -= info.Size()
		}
		growth[in.Path(linkedDir.FindString(rel))] += max(0, size)
	})
	lacks, errSpace := filesys.FindShortage(growth, false)
	switch {
	case errors.Is(errList, ErrUnreadable):
		return errList.Error(), nil
	case blocked != "":
		return fmt.Sprintf("user %s cannot write %s on this host", in.User.Name, in.Path(blocked)), nil
	case lacks != nil:
		return fmt.Sprintf("it needs another %s in %s on this host, but only %s are free", engine.Bytes(lacks.Need),
			lacks.Dir, engine.Bytes(lacks.Free)), nil
	}
	return "", cmp.Or(errList, err, errSpace)
}
