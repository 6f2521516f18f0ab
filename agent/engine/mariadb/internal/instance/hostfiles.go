//go:build linux

package instance

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
)

// KeepHostFiles links the host's own certificates, keys and configuration from the data directory into a clone that is
// about to replace it. They are recognized by their extension, or by an option that names them or their directory.
func (in *Instance) KeepHostFiles(clone string, set map[string]string) error {
	parent, err := os.OpenRoot(filepath.Dir(in.cfg.DataDir))
	if err != nil {
		return fmt.Errorf("keep this host's own files: %w", err)
	}
	defer parent.Close()
	from, to, named := filepath.Base(in.cfg.DataDir), filepath.Base(clone), in.namedFiles(set)
	err = fs.WalkDir(parent.FS(), from, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		inside := strings.TrimPrefix(name, from+"/")
		if !hasHostExtension(name) && !slices.ContainsFunc(named, func(p string) bool {
			return fsutil.IsWithin(p, in.Path(inside))
		}) {
			return nil
		}
		if err := in.copyParents(parent, from, to, filepath.Dir(inside)); err != nil {
			return err
		}
		if err := parent.Remove(filepath.Join(to, inside)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return parent.Link(name, filepath.Join(to, inside))
	})
	if err != nil && fsutil.Exists(in.cfg.DataDir) {
		return fmt.Errorf("keep this host's own files: %w", err)
	}
	return nil
}

func hasHostExtension(name string) bool {
	return filepath.Base(name) != "backup-my.cnf" && slices.Contains([]string{
		".pem", ".crt", ".cer", ".der", ".key", ".crl", ".csr", ".p12", ".pfx", ".enc", ".keytab", ".cnf", ".conf",
	}, strings.ToLower(filepath.Ext(name)))
}

// namedFiles returns the files and directories that options name, and that the server reads but never writes.
func (in *Instance) namedFiles(set map[string]string) (paths []string) {
	for _, name := range []string{
		"ssl_ca", "ssl_capath", "ssl_cert", "ssl_key", "ssl_crl", "ssl_crlpath", "init_file", "ft_stopword_file",
		"des_key_file", "gssapi_keytab_path", "file_key_management_filename", "file_key_management_filekey",
	} {
		for _, value := range []string{set[name], in.cfg.Settings[name]} {
			if path := filepath.Clean(in.Resolve(strings.TrimPrefix(value, "FILE:"))); !fsutil.IsWithin(path, in.cfg.DataDir) {
				paths = append(paths, path)
			}
		}
	}
	return paths
}

// copyParents creates dir below to, with the owners and permissions that it and its parents have below from.
func (in *Instance) copyParents(parent *os.Root, from, to, dir string) error {
	target := filepath.Join(to, dir)
	if _, err := parent.Lstat(target); !errors.Is(err, fs.ErrNotExist) || dir == "." {
		return err
	}
	if err := in.copyParents(parent, from, to, filepath.Dir(dir)); err != nil {
		return err
	}
	info, err := parent.Lstat(filepath.Join(from, dir))
	if err != nil {
		return err
	}
	who := owner.Of(info, in.user)
	return errors.Join(parent.Mkdir(target, 0o700), parent.Lchown(target, who.UID, who.GID),
		parent.Chmod(target, info.Mode().Perm()))
}
