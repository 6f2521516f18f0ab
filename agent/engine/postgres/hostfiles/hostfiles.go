//go:build linux

package hostfiles

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/agentfile"
)

// pg_rewind and pg_basebackup bring every file of the partner's data directory, including its configuration and
// certificates. This host's own are read before and written back afterwards.

// OwnFilesSuffix names the file beside the data directory that holds the host's own files during a rewind, in case the
// agent dies before it has written them back.
const OwnFilesSuffix = agentfile.OwnFiles

// maxOwnFileSize keeps a log or a dump that some setting names from being taken for configuration.
const maxOwnFileSize = 16 << 20

// OwnFiles are the files in a data directory that belong to the host and not to the database, by relative path.
type OwnFiles map[string]ownFile

type ownFile struct {
	Text []byte      `json:"text,omitempty"`
	Mode fs.FileMode `json:"mode,omitempty"`
	Link string      `json:"link,omitempty"` // target, if it is a symbolic link

	unread   bool // reading it has failed
	repaired bool // it must not keep the old file's attributes
}

// BelongsToDatabase reports whether a path in the data directory is PostgreSQL's or the agent's.
func BelongsToDatabase(name string) bool {
	top, _, _ := strings.Cut(name, "/")
	return slices.Contains([]string{
		pgconf.AgentDir, "base", "global", "lost+found", "pg_commit_ts", "pg_dynshmem", "pg_logical", "pg_multixact",
		"pg_notify",
		"pg_replslot", "pg_serial", "pg_snapshots", "pg_stat", "pg_stat_tmp", "pg_subtrans", "pg_tblspc", "pg_twophase",
		"pg_wal", "pg_xact", "PG_VERSION", "backup_label", "backup_manifest", "current_logfiles", "postmaster.opts",
		"postmaster.pid", "recovery.signal", pgconf.StandbySignal, "tablespace_map",
	}, top)
}

// ReadOwnFiles collects the files that the configuration refers to, files that look like configuration or
// certificates, and symbolic links. It continues after errors, and then also returns what it has found.
func ReadOwnFiles(e *instance.Instance) (OwnFiles, error) {
	root, err := os.OpenRoot(e.Cfg.DataDir) // A planted link must not make a root agent read elsewhere.
	if err != nil {
		return nil, err
	}
	defer root.Close()
	refs := ConfigReferences(e, e.Cfg.DataDir)
	extensions := []string{".conf", ".crt", ".cer", ".crl", ".key", ".pem", ".keytab"}
	own := OwnFiles{}
	var failed error
	err = fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case BelongsToDatabase(name) && entry.IsDir():
			return fs.SkipDir
		case BelongsToDatabase(name), errors.Is(err, fs.ErrNotExist): // Such as a log that was just rotated.
			return nil
		case err != nil:
		case entry.Type() == fs.ModeSymlink:
			var target string
			if target, err = root.Readlink(name); err == nil {
				own[name] = ownFile{Link: target}
			}
		case entry.Type().IsRegular() && (refs.has(name) || slices.Contains(extensions, filepath.Ext(name))):
			if err = own.read(root, name, e.User); err != nil {
				own[name] = ownFile{unread: true}
			}
		}
		failed = errors.Join(failed, err)
		return nil //nolint:nilerr // The walk goes on, and failed has the error.
	})
	return own, errors.Join(failed, err)
}

func (own OwnFiles) read(root *os.Root, name string, user dbuser.User) error {
	info, err := root.Stat(name)
	if err != nil || info.Size() > maxOwnFileSize {
		return err
	}
	mode := info.Mode().Perm()
	if dbuser.Of(info, user).UID != user.UID {
		if mode&0o044 == 0 {
			return nil // The server cannot read it, and must not get a copy.
		}
		// It is written back as the server's own, and PostgreSQL refuses its own key if the group may read it.
		mode &= 0o700
	}
	text, err := root.ReadFile(name)
	own[name] = ownFile{Text: text, Mode: mode}
	return err
}

// RemoveFrom takes the files out of pg_rewind's way. It overwrites files in place, so it would fail halfway at a
// read-only key, and it refuses a link where the partner has a file.
func (own OwnFiles) RemoveFrom(files *dbuser.Files) error {
	for name := range own {
		if err := files.Root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove this host's %s before the rewind: %w", name, err)
		}
	}
	return nil
}

// Covers reports whether a path is one of the files, or leads through one of the links.
func (own OwnFiles) Covers(name string) bool {
	for ; name != "."; name = filepath.Dir(name) {
		if _, ok := own[name]; ok {
			return true
		}
	}
	return false
}

func (o ownFile) Write(files *dbuser.Files, name string) error {
	parts := strings.Split(name, "/")
	for i := 1; i < len(parts); i++ {
		dir := filepath.Join(parts[:i]...)
		if err := errors.Join(files.Mkdir(dir), files.Sync(filepath.Dir(dir))); err != nil {
			return err
		}
	}
	if o.Link == "" {
		return o.writeText(files, name)
	}
	if link, _ := files.Root.Readlink(name); link == o.Link {
		return nil
	}
	if err := files.Root.RemoveAll(name); err != nil {
		return err
	}
	if err := files.Root.Symlink(o.Link, name); err != nil {
		return err
	}
	return errors.Join(files.Root.Lchown(name, files.User.UID, files.User.GID), files.Sync(filepath.Dir(name)))
}

// writeText keeps the attributes of a file that CopyEntries has put there.
func (o ownFile) writeText(files *dbuser.Files, name string) error {
	info, err := files.Root.Lstat(name)
	if err != nil || o.repaired || !info.Mode().IsRegular() ||
		(info.Mode() != o.Mode && dbuser.Of(info, files.User).UID == files.User.UID) {
		return files.Write(name, o.Text, o.Mode.Perm(), true)
	}
	if text, err := files.Root.ReadFile(name); err == nil && bytes.Equal(text, o.Text) {
		return nil
	}
	return files.Update(name, o.Text, o.Mode.Perm(), true)
}
