//go:build linux

package instance

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// The server writes these files without syncing them. They are given by their default names.
const (
	masterInfoFile = "master.info"
	relayInfoFile  = "relay-log.info"
)

// SyncReplicationFiles makes the result of CHANGE MASTER durable. RepairReplicationFiles covers files with other names.
func (in *Instance) SyncReplicationFiles() error {
	for _, name := range []string{masterInfoFile, relayInfoFile} {
		if err := datadir.SyncTree(in.Path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return filesys.SyncDir(in.cfg.DataDir)
}

// RepairReplicationFiles prepares a stopped server's start. With a torn file, or a position in a relay log that has
// been purged, the server would refuse to apply its relay log. Neither file is needed: the position is in a table, and
// the agent knows the primary. set has the options of that start.
func (in *Instance) RepairReplicationFiles(set map[string]string) error {
	was := in.ReadMeta()
	if was.Role == "" && !in.LossAccepted(was) {
		return nil
	}
	path := func(option, otherwise string) string {
		return in.Resolve(cmp.Or(set[option], otherwise))
	}
	stale := []string{path("relay_log_info_file", relayInfoFile)}
	name := path("master_info_file", masterInfoFile)
	if text, err := os.ReadFile(name); err == nil && !bytes.Contains(text, []byte("\nEND_MARKER\n")) {
		stale = append(stale, name)
	}
	for _, name := range stale {
		if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	base := cmp.Or(was.Relay, path("relay_log", conf.DefaultRelayLog))
	if index := path("relay_log_index", base+".index"); filepath.Ext(index) != "" { // Otherwise the server adds one.
		return in.repairRelayIndex(base, index)
	}
	return nil
}

// repairRelayIndex lists the relay log's files again unless the index ends with the newest and all its files exist.
func (in *Instance) repairRelayIndex(base, index string) error {
	found, err := binlog.Files(base)
	if err != nil || len(found) == 0 {
		return err
	}
	listed, _ := in.RelayFiles(index) // An unreadable index is replaced.
	if len(listed) > 0 && filesys.SameFile(listed[len(listed)-1], found[len(found)-1]) &&
		!slices.ContainsFunc(listed, func(name string) bool { return !filesys.Exists(name) }) {
		return nil
	}
	files, err := dbuser.Open(filepath.Dir(index), in.user)
	if err != nil {
		return err
	}
	defer files.Close()
	text := strings.ReplaceAll(strings.Join(found, "\n")+"\n", in.cfg.DataDir+"/", "./")
	return files.Replace(filepath.Base(index), []byte(text), 0o660, true)
}

// UnsyncedFiles lists files of the databases that a power loss can damage, relative to the data directory.
type UnsyncedFiles struct {
	Emptied []string // definitions that are empty or begin with zeros
	Tables  []string // of users' tables outside InnoDB, which may silently lack rows
}

// FindUnsyncedFiles searches the database directories.
func (in *Instance) FindUnsyncedFiles() (found UnsyncedFiles, err error) {
	names, err := fs.Glob(os.DirFS(in.cfg.DataDir), "*/*")
	for _, name := range names {
		switch filepath.Ext(name) {
		case ".opt", ".frm", ".par", ".TRG", ".TRN", ".isl", ".MYI", ".MAI":
			if isEmptied(in.Path(name)) {
				found.Emptied = append(found.Emptied, name)
			}
		case ".MYD", ".MAD", ".MRG", ".CSV", ".ARZ":
			if schema := filepath.Dir(name); schema != "mysql" && schema != "sys" {
				found.Tables = append(found.Tables, name)
			}
		}
	}
	return found, err
}

// SyncFilesChangedSince flushes the databases' files and directories that were changed after a time. It follows
// symbolic links, which DATA DIRECTORY creates.
func (in *Instance) SyncFilesChangedSince(since time.Time) error {
	names, err := fs.Glob(os.DirFS(in.cfg.DataDir), "*/*")
	paths := map[string]bool{in.cfg.DataDir: true}
	for _, name := range names {
		path := in.Path(name)
		paths[filepath.Dir(path)] = true
		if filepath.Ext(name) == ".ibd" { // The redo log covers it.
			continue
		}
		paths[path] = true
		if target, err := filepath.EvalSymlinks(path); err == nil {
			paths[filepath.Dir(target)] = true
		}
	}
	for path := range paths {
		if failed := syncIfChanged(path, since); !errors.Is(failed, fs.ErrNotExist) {
			err = errors.Join(err, failed)
		}
	}
	return err
}

// ListChangedDefinitions returns the files that define databases, tables, views and triggers, and their directories, if
// they were changed after a time. It searches only directories that show a change, and skips those that it cannot read.
func (in *Instance) ListChangedDefinitions(since time.Time) (paths []string) {
	isChanged := func(path string) bool {
		info, err := os.Stat(path)
		return err == nil && !info.ModTime().Before(since)
	}
	databases, _ := os.ReadDir(in.cfg.DataDir)
	for _, database := range databases {
		dir := in.Path(database.Name())
		// ALTER DATABASE writes db.opt in place. Other DDL creates or renames a file.
		if database.Type().IsRegular() || (!isChanged(dir) && !isChanged(filepath.Join(dir, "db.opt"))) {
			continue
		}
		files, err := os.ReadDir(dir)
		if err != nil {
			continue
		}
		for _, file := range files {
			path := filepath.Join(dir, file.Name())
			if isDefinition(path) && isChanged(path) {
				paths = append(paths, path)
			}
		}
		paths = append(paths, dir)
	}
	if isChanged(in.cfg.DataDir) {
		paths = append(paths, in.cfg.DataDir)
	}
	return paths
}

func isDefinition(path string) bool {
	return slices.Contains([]string{".opt", ".frm", ".par", ".TRG", ".TRN", ".isl"}, filepath.Ext(path))
}

// SyncPaths flushes the files and directories that still exist.
func SyncPaths(paths []string) (err error) {
	for _, path := range paths {
		if failed := syncIfChanged(path, time.Time{}); !errors.Is(failed, fs.ErrNotExist) {
			err = errors.Join(err, failed)
		}
	}
	return err
}

func syncIfChanged(path string, since time.Time) error {
	info, err := os.Stat(path)
	if err != nil || info.ModTime().Before(since) || (!info.IsDir() && !info.Mode().IsRegular()) {
		return err
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func isEmptied(name string) bool {
	f, err := os.Open(name)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	defer f.Close()
	var head [8]byte
	_, _ = f.Read(head[:]) // An unreadable file leaves the zeros.
	return head == [8]byte{}
}
