//go:build linux

package postgres

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// cloneLayout is the primary's size and tablespaces.
type cloneLayout struct {
	size   int64 // total bytes of all databases; 0 if any size is unavailable
	spaces []tablespace
}

// queryLayout queries the primary as the replication role. Without a database connection the layout is empty, and
// pg_basebackup reports the size when it starts.
func (f *follower) queryLayout(ctx context.Context) (cloneLayout, error) {
	conn, err := f.inst.DialPartner(ctx, f.peer.Address, f.cfg.Database, false)
	if err != nil {
		f.log.InfoContext(ctx, "could not connect to query the clone's size", slog.Any("error", err))
		return cloneLayout{}, ctx.Err()
	}
	defer sqlconn.CloseConn(ctx, conn)
	if err := f.checkBackupSource(ctx, conn); err != nil {
		return cloneLayout{}, err
	}
	ask := func(ctx context.Context, sql string, args ...string) ([]sqlconn.Row, error) {
		return sqlconn.Query(ctx, conn, sql, args...)
	}
	s := cloneLayout{}
	s.spaces, err = f.primaryTablespaces(ctx, ask)
	if err != nil {
		return cloneLayout{}, err
	}
	rows, err := ask(ctx, `select coalesce(sum(case when may then pg_database_size(oid) end), 0)::bigint, bool_and(may)
		from (select oid, has_database_privilege(oid, 'connect') or pg_has_role('pg_read_all_stats', 'usage') as may
			from pg_database) d`)
	if err != nil || !rows[0].Bool(1) {
		f.log.InfoContext(ctx, "could not determine the clone's size", slog.Any("error", err))
		return s, ctx.Err()
	}
	s.size, err = strconv.ParseInt(rows[0].Text(0), 10, 64)
	if err != nil {
		return cloneLayout{}, fmt.Errorf("size of the databases at %s: %w", f.peer.Host, err)
	}
	return s, nil
}

// hasUnknownSize reports whether the size of any tablespace is unknown.
func (s cloneLayout) hasUnknownSize() bool {
	return slices.ContainsFunc(s.spaces, func(t tablespace) bool { return t.size < 0 })
}

// requiredSpace returns the bytes that a clone needs in each directory.
func (s cloneLayout) requiredSpace(parent string) map[string]int64 {
	rest := s.size
	needs := map[string]int64{}
	for _, t := range s.spaces {
		needs[filepath.Dir(t.base)] += max(0, t.size)
		rest -= max(0, t.size)
	}
	needs[parent] += max(0, rest) + datadir.Headroom(s.size)
	return needs
}

// checkCloneDirs fails unless the agent can create a clone beside the data directory and beside each tablespace.
func (e *Engine) checkCloneDirs(s cloneLayout) error {
	dirs := []string{e.cfg.DataDir}
	for _, t := range s.spaces {
		dirs = append(dirs, t.base)
	}
	slices.Sort(dirs)
	for _, dir := range dirs {
		if err := unix.Access(filepath.Dir(dir), unix.W_OK); err != nil {
			return fmt.Errorf("%s must exist on this host and be writable by the agent: %w", filepath.Dir(dir), err)
		}
		if mount, err := datadir.IsMountPoint(dir); err != nil || mount {
			return cmp.Or(err, fmt.Errorf("%s is a mount point on this host; move its data to a subdirectory", dir))
		}
	}
	return nil
}

// makeRoom refuses a clone that does not fit beside the existing data. It first deletes saved directories if the clone
// would prune them anyway and that frees enough space.
func (f *follower) makeRoom(ctx context.Context, s cloneLayout) error {
	if err := f.checkCloneDirs(s); err != nil || s.size == 0 {
		return err
	}
	parent := filepath.Dir(f.cfg.DataDir)
	lacks, err := filesys.FindShortage(s.requiredSpace(parent), s.hasUnknownSize())
	if err != nil || lacks == nil {
		return err
	}
	doomed, all, err := f.prunableDirs()
	if err != nil {
		return err
	}
	if len(doomed) > 0 && lacks.Dir == parent && instance.DiskUsage(doomed...) >= lacks.Need-lacks.Free {
		for _, dir := range doomed {
			f.log.WarnContext(ctx, "replaced data directory deleted to make room for a clone", slog.String("dir", dir))
			if err := f.removeSavedDir(dir); err != nil {
				return fmt.Errorf("delete a replaced data directory: %w", err)
			}
		}
		if lacks, err = filesys.FindShortage(s.requiredSpace(parent), s.hasUnknownSize()); err != nil || lacks == nil {
			return err
		}
	}
	return f.inst.Beside().NoSpaceError(lacks, instance.DiskUsage(all...))
}
