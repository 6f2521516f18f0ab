//go:build linux

package instance

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// A major upgrade changes an instance's binaries and, where paths contain the version, its directories. The agent's
// configuration file stays as it is: a record beside the new data directory tells every command where the instance is.

// BeforeUpgradeSuffix names the old version's data directory, which is moved beside the new one.
const BeforeUpgradeSuffix = agentfile.BeforeUpgrade

const upgradeInfix = agentfile.Upgrade

// UpgradePhase is how far an upgrade has come.
type UpgradePhase string

// The phases of an upgrade, in order.
const (
	UpgradeBegun     UpgradePhase = "begun"     // the new cluster is incomplete
	UpgradeConverted UpgradePhase = "converted" // pg_upgrade has succeeded
	UpgradeCommitted UpgradePhase = "committed" // the instance is the new cluster
	UpgradeFinished  UpgradePhase = "finished"  // statistics and cleanup are done
)

// UpgradeRecord is the durable state of a major upgrade; the zero value means none. The server's user can write the
// file, so no path that the agent acts on is taken from its content.
type UpgradeRecord struct {
	DataDir string `json:"-"` // of the new version

	Phase UpgradePhase `json:"phase"`
	From  int          `json:"from"`
	To    int          `json:"to"`
	// Configured is the agent's data_dir. It tells apart instances whose paths differ only in the version.
	Configured string `json:"configured"`
	// Unarchived is true if the old version stopped before it had archived all WAL.
	Unarchived bool `json:"unarchived,omitempty"`
}

// Pending reports whether the upgrade has begun and can still be reverted.
func (r UpgradeRecord) Pending() bool { return r.Phase == UpgradeBegun || r.Phase == UpgradeConverted }

// Suffix returns what the record's file name adds to DataDir.
func (r UpgradeRecord) Suffix() string { return upgradeInfix + strconv.Itoa(r.To) + ".json" }

// versionedDir matches Debian's and Red Hat's directories, such as /etc/postgresql/15/main and /var/lib/pgsql/15/data.
var versionedDir = regexp.MustCompile(`(/(?:postgresql|pgsql)/)[0-9]+(/[^/]+)$`)

// DirOfVersion returns a versioned directory's counterpart for another version. Other paths are returned unchanged.
func DirOfVersion(dir, version string) string {
	return versionedDir.ReplaceAllString(dir, "${1}"+version+"${2}")
}

// ReadUpgrades returns the last committed upgrade of the configured instance, and the pending one.
func ReadUpgrades(c Config) (committed, pending UpgradeRecord, err error) {
	dir := realDataDir(c.DataDir)
	names, err := filepath.Glob(DirOfVersion(filesys.GlobEscape(dir), "*") + upgradeInfix + "*.json")
	for _, name := range names {
		r := UpgradeRecord{DataDir: name[:strings.LastIndex(name, upgradeInfix)]}
		text, err := os.ReadFile(name)
		if err == nil {
			err = json.Unmarshal(text, &r)
		}
		switch {
		case err != nil:
			return committed, pending, fmt.Errorf("read the upgrade record %s: %w", name, err)
		case r.DataDir != dir && r.Configured != filepath.Clean(c.DataDir):
		case r.Pending():
			pending = r
		case r.To > committed.To:
			committed = r
		}
	}
	return committed, pending, err
}

// realDataDir resolves symbolic links as far as possible. During an upgrade, a link's target is missing.
func realDataDir(dir string) string {
	dir = filepath.Clean(dir)
	if target, err := os.Readlink(dir); err == nil && filepath.IsAbs(target) {
		dir = target
	} else if err == nil {
		dir = filepath.Join(filepath.Dir(dir), target)
	}
	resolved, _ := datadir.Resolve(dir)
	return cmp.Or(resolved, dir)
}

// applyUpgrades returns the configuration with the paths that apply now.
func applyUpgrades(c Config) (Config, error) {
	committed, pending, err := ReadUpgrades(c)
	if pending.Pending() {
		c.DataDir = realDataDir(c.DataDir)
	}
	if err != nil || committed.To == 0 {
		return c, err
	}
	c = committed.Relocate(c)
	// A standby has no data until it is cloned, and a restored backup may be of the old version.
	major := cmp.Or(MajorOf((&Instance{Cfg: c}).Major()), committed.To)
	if dir, err := FindBinDirOf(c.BinDir, major); err == nil {
		c.BinDir = dir
	}
	return c, nil
}

// debianLog matches the log file of a Debian cluster.
var debianLog = regexp.MustCompile(`(/postgresql-)[0-9]+(-[^/]+\.log)$`)

// Relocate returns the configuration with the new version's data directory, configuration file and log.
func (r UpgradeRecord) Relocate(c Config) Config {
	version := strconv.Itoa(r.To)
	move := func(path string) string {
		if rest, ok := strings.CutPrefix(path, filepath.Clean(c.DataDir)+"/"); ok {
			return filepath.Join(r.DataDir, rest)
		}
		return path
	}
	c.ReplicationTLS = maps.Clone(c.ReplicationTLS)
	c.Settings = maps.Clone(c.Settings)
	for _, values := range []map[string]string{c.ReplicationTLS, c.Settings} {
		for name, value := range values {
			values[name] = move(value)
		}
	}
	if filesys.IsWithin(c.DataDir, c.ConfigFile) {
		c.ConfigFile = move(c.ConfigFile)
	} else if c.ConfigFile != "" {
		c.ConfigFile = filepath.Join(DirOfVersion(filepath.Dir(c.ConfigFile), version), filepath.Base(c.ConfigFile))
	}
	c.SocketDirs = strings.ReplaceAll(c.SocketDirs, filepath.Clean(c.DataDir), r.DataDir)
	c.DataDir, c.LogFile = r.DataDir, debianLog.ReplaceAllString(c.LogFile, "${1}"+version+"${2}")
	return c
}

// lastVersion splits a path around its last version number.
var lastVersion = regexp.MustCompile(`^(.*?)([0-9]+(?:\.[0-9]+)*)([^0-9]*)$`)

// FindBinDirOf returns the directory of a major version's binaries: the counterpart of binDir if that contains a
// version, such as /opt/pg-17.2/bin for /opt/pg-15.8/bin, or else where packages install them.
func FindBinDirOf(binDir string, major int) (string, error) {
	places := binDirPatterns()
	if m := lastVersion.FindStringSubmatch(binDir); m != nil {
		if MajorOf(m[2]) == major {
			return binDir, nil
		}
		start := filesys.GlobEscape(m[1]) + strconv.Itoa(major)
		end := filesys.GlobEscape(m[3])
		for _, minor := range []string{"", ".??", ".?"} { // The newest minor version is preferred.
			if found, _ := filepath.Glob(start + minor + end + "/postgres"); len(found) > 0 {
				return filepath.Dir(slices.Max(found)), nil
			}
		}
		places = append(places, start+end)
	}
	dir, err := findBinDir(places, major)
	if err != nil {
		return "", fmt.Errorf("PostgreSQL %d is in none of %q; install its server package", major, places)
	}
	return dir, nil
}
