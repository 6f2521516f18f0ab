package instance

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// This file finds the files of unlogged relations. Each has an init fork, so the data directory shows which
// databases have any, without a connection to each or a scan of its catalog.

// UnloggedRelation identifies an unlogged table, index or sequence by its file.
type UnloggedRelation struct{ Tablespace, Filenode string }

// defaultTablespace is the OID of pg_default.
const defaultTablespace = "1663"

// settleDelay exceeds the resolution of any file system's timestamps. Until a directory's modification time has been
// seen for that long, another change could leave it as it is.
const settleDelay = 2 * time.Second

// UnloggedFiles lists the init forks of a data directory. It reads a database's directory again only after a change,
// because that may hold millions of files. The zero value is ready to use, and safe for concurrent use.
type UnloggedFiles struct {
	mu       sync.Mutex
	listings map[string]listing // by directory
}

type listing struct {
	modified  time.Time // of the directory
	firstSeen time.Time // when that time was first read
	settled   bool      // filenodes was read at least settleDelay later
	filenodes []string
}

// List returns the unlogged relations that have at least one page, by the OID of their database.
func (f *UnloggedFiles) List(dataDir string) (map[string][]UnloggedRelation, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	dirs, err := listDatabaseDirs(dataDir)
	if err != nil {
		return nil, err
	}
	found := map[string][]UnloggedRelation{}
	listings := map[string]listing{}
	for dir, tablespace := range dirs {
		l, err := f.listings[dir].refresh(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue // The database was dropped.
		}
		if err != nil {
			return nil, err
		}
		listings[dir] = l
		for _, filenode := range l.filenodes {
			file, err := os.Stat(filepath.Join(dir, filenode))
			if errors.Is(err, fs.ErrNotExist) || (err == nil && file.Size() == 0) {
				continue
			}
			database := filepath.Base(dir)
			found[database] = append(found[database], UnloggedRelation{Tablespace: tablespace, Filenode: filenode})
		}
	}
	f.listings = listings
	return found, nil
}

// HasAny reports whether the last List has seen an unlogged relation, with or without pages.
func (f *UnloggedFiles) HasAny() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range f.listings {
		if len(l.filenodes) > 0 {
			return true
		}
	}
	return false
}

// refresh returns a listing that is current.
func (l listing) refresh(dir string) (listing, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return l, err
	}
	if !info.ModTime().Equal(l.modified) {
		l = listing{modified: info.ModTime(), firstSeen: clock.Now()}
	}
	if l.settled {
		return l, nil
	}
	l.settled = clock.Since(l.firstSeen) >= settleDelay
	l.filenodes = nil
	names, err := readNames(dir)
	for _, name := range names {
		if filenode, ok := strings.CutSuffix(name, "_init"); ok && isOID(filenode) {
			l.filenodes = append(l.filenodes, filenode)
		}
	}
	return l, err
}

// listDatabaseDirs returns the directories of all databases, each with the OID of its tablespace.
func listDatabaseDirs(dataDir string) (map[string]string, error) {
	version, err := os.ReadFile(filepath.Join(dataDir, "PG_VERSION"))
	if err != nil {
		return nil, err
	}
	roots := map[string]string{filepath.Join(dataDir, "base"): defaultTablespace}
	tablespaces, err := readNames(filepath.Join(dataDir, "pg_tblspc"))
	if err != nil {
		return nil, err
	}
	for _, tablespace := range tablespaces {
		if !isOID(tablespace) {
			continue
		}
		link := filepath.Join(dataDir, "pg_tblspc", tablespace)
		versions, err := readNames(link)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, name := range versions { // Clusters of other versions may share the location.
			if strings.HasPrefix(name, "PG_"+strings.TrimSpace(string(version))+"_") {
				roots[filepath.Join(link, name)] = tablespace
			}
		}
	}
	dirs := map[string]string{}
	for root, tablespace := range roots {
		databases, err := readNames(root)
		if err != nil {
			return nil, err
		}
		for _, database := range databases {
			if isOID(database) {
				dirs[filepath.Join(root, database)] = tablespace
			}
		}
	}
	return dirs, nil
}

// readNames is os.ReadDir without the cost of sorting.
func readNames(dir string) ([]string, error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	return d.Readdirnames(0)
}

func isOID(name string) bool { return name != "" && strings.Trim(name, "0123456789") == "" }
