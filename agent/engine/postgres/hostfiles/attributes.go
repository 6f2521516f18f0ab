//go:build linux

package hostfiles

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// MakeDir creates a directory for the database with the attributes of like, which may be missing.
func MakeDir(dir, like string, user dbuser.User) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if copyDirAttributes(like, dir, user) == nil {
		return nil
	}
	return os.Lchown(dir, user.UID, user.GID)
}

// copyDirAttributes omits what PostgreSQL would refuse: another owner, or a mode beyond 0750. Such a directory was
// never a database's, so its mode is no reason to let the group read.
func copyDirAttributes(from, to string, user dbuser.User) error {
	s, err := filesys.ReadAttributes(from)
	if err != nil {
		return err
	}
	access := s.Mode & 0o077
	if s.UID != user.UID {
		s.UID = user.UID
		s.GID = user.GID
		s.Mode = 0
	}
	s.Mode |= 0o700
	if s.Mode&0o027 != 0 {
		s.Mode &^= 0o077
	}
	if s.Mode&0o077 != access {
		delete(s.Xattrs, "system.posix_acl_access") // It contains the old mode.
	}
	return s.Apply(to)
}

// CopyDatabaseAttributes gives the files of a new data directory, its WAL and its tablespaces the attributes that they
// have in an old one.
func CopyDatabaseAttributes(ctx context.Context, from, to string, user dbuser.User) error {
	if err := copyDirAttributes(from, to, user); err != nil {
		return err
	}
	spaces, err := instance.OwnTablespaces(to)
	trees := []string{".", "pg_wal"}
	for oid := range spaces {
		trees = append(trees, "pg_tblspc/"+oid)
	}
	err = errors.Join(err, user.Do(func() error { return matchGroupAccess(to, trees) }))
	for _, tree := range trees {
		source := filepath.Join(from, tree)
		target := filepath.Join(to, tree)
		if !filesys.Exists(source) {
			continue
		}
		copyTree := func() error {
			return filesys.CopyTreeAttributes(ctx, source, target, func(rel string, old fs.FileInfo) bool {
				return isUnusable(old, user) || (tree == "." && rel != "." && !BelongsToDatabase(rel))
			})
		}
		if tree == "." {
			err = errors.Join(err, copyTree(), copyDirAttributes(from, to, user))
		} else { // The user could point these links anywhere.
			err = errors.Join(err, copyOwnedDirAttributes(source, target, user), user.Do(copyTree))
		}
	}
	return err
}

// copyOwnedDirAttributes also copies what only root may set, such as a group that the user is not in. It follows links,
// and therefore does nothing unless the user owns both directories.
func copyOwnedDirAttributes(from, to string, user dbuser.User) error {
	target, err := os.OpenFile(to, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer target.Close()
	want, errWant := filesys.ReadAttributes(from + "/")
	have, err := filesys.ReadFileAttributes(target)
	if err = cmp.Or(errWant, err); err != nil || want.UID != user.UID || have.UID != user.UID {
		return err
	}
	want.Mode |= 0o700
	return want.ApplyFile(target)
}

// isUnusable reports whether the server could not work with a file like this one, which may be why it is replaced.
func isUnusable(info fs.FileInfo, user dbuser.User) bool {
	usable := (info.IsDir() && info.Mode()&0o700 == 0o700) || (info.Mode().IsRegular() && info.Mode()&0o600 == 0o600)
	return !usable || dbuser.Of(info, user).UID != user.UID
}

// matchGroupAccess lets the group read the database's files exactly if it may read the data directory, as PostgreSQL
// does. pg_basebackup follows the primary's directory instead.
func matchGroupAccess(dataDir string, trees []string) error {
	dir, errDir := os.Stat(dataDir)
	file, err := os.Stat(filepath.Join(dataDir, "PG_VERSION"))
	if err = cmp.Or(errDir, err); err != nil || dir.Mode()&0o040 == file.Mode()&0o040 {
		return err
	}
	for _, tree := range trees {
		err = errors.Join(err, filepath.Walk(dataDir+"/"+tree+"/", func(path string, info fs.FileInfo, err error) error {
			switch {
			case err != nil:
				return err
			case info.IsDir():
				return os.Chmod(path, info.Mode()&^0o070|dir.Mode()&0o050)
			case info.Mode().IsRegular():
				return os.Chmod(path, info.Mode()&^0o070|dir.Mode()&0o040)
			}
			return nil
		}))
	}
	return err
}
