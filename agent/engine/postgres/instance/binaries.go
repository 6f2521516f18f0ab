//go:build linux

package instance

import (
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// MajorOf returns the major number of a version such as "15.4" or "19rc1", or 0.
func MajorOf(version string) int {
	n, _ := strconv.Atoi(strings.TrimSuffix(version, strings.TrimLeft(version, "0123456789")))
	return n
}

// minVersion is the oldest supported major version. Earlier ones lack READ_REPLICATION_SLOT.
const minVersion = 15

// newestTested is the last of the major versions that the tests cover.
const newestTested = 19

// binDirPatterns returns where packages put PostgreSQL's binaries: Debian's, then Red Hat's and SUSE's.
func binDirPatterns() []string {
	return []string{"/usr/lib/postgresql/*/bin", "/usr/pgsql-*/bin", "/usr/lib/postgresql*/bin"}
}

// findBinDir names the directory of a major version's binaries, or of the newest for 0.
func findBinDir(places []string, major int) (string, error) {
	digits := regexp.MustCompile(`[0-9]+`)
	best := ""
	newest := 0
	for _, place := range places {
		found, err := filepath.Glob(place + "/postgres")
		if err != nil {
			return "", fmt.Errorf("look for PostgreSQL: %w", err)
		}
		for _, path := range found {
			dir := filepath.Dir(path)
			version, err := strconv.Atoi(digits.FindString(filepath.Base(filepath.Dir(dir))))
			if err == nil && version > newest && (major == 0 || version == major) {
				best = dir
				newest = version
			}
		}
	}
	if best != "" {
		return best, nil
	}
	if major != 0 {
		return "", fmt.Errorf("the data is from PostgreSQL %d, whose binaries are in none of %q; install its server "+
			"package, or set bin_dir: %w", major, places, fs.ErrNotExist)
	}
	path, err := exec.LookPath("postgres")
	if err != nil {
		return "", fmt.Errorf("no postgres in %q or in PATH; install PostgreSQL %d or later, or set bin_dir: %w",
			places, minVersion, fs.ErrNotExist)
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	return filepath.Dir(path), nil
}

// checkBinDir returns an error if a required binary is missing from dir.
func checkBinDir(dir string) error {
	for _, program := range []string{"postgres", "pg_controldata", "pg_basebackup", "pg_rewind"} {
		if _, err := os.Stat(filepath.Join(dir, program)); err != nil {
			return fmt.Errorf("bin_dir: %w; install PostgreSQL's server package there", err)
		}
	}
	return nil
}

// knownVersion rejects an unsupported major version. tested is false for a version that the tests do not cover.
func knownVersion(major string) (tested bool, err error) {
	n, err := strconv.Atoi(major)
	if err != nil {
		return false, fmt.Errorf("PG_VERSION contains %q, which is not a PostgreSQL major version", major)
	}
	if n < minVersion {
		return false, fmt.Errorf("the data is from PostgreSQL %d, but a pair needs %d or later; upgrade it with pg_upgrade",
			n, minVersion)
	}
	return n <= newestTested, nil
}

// ChooseBinDir returns the directory of the binaries for the current data. A clone may have changed the major version.
func (in *Instance) ChooseBinDir() (string, error) {
	if in.Cfg.BinDir != "" {
		return in.Cfg.BinDir, nil
	}
	major := in.Major()
	in.mu.Lock()
	fits := in.fits
	bin := in.Bin
	in.mu.Unlock()
	if bin != "" && major == fits {
		return bin, nil
	}
	n, _ := strconv.Atoi(major) // Without data this is "", which selects the newest version.
	dir, err := findBinDir(binDirPatterns(), n)
	if err != nil {
		return "", err
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.Bin = dir
	in.fits = major
	return dir, nil
}

// BinDir is ChooseBinDir with a fallback to the last choice, whose binaries then report the version mismatch.
func (in *Instance) BinDir() string {
	if dir, err := in.ChooseBinDir(); err == nil {
		return dir
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.Bin
}

// CheckVersion rejects data of an unsupported version, and warns of an untested one.
func (in *Instance) CheckVersion() error {
	major := in.Major()
	if major == "" {
		return nil
	}
	tested, err := knownVersion(major)
	if err == nil && !tested {
		in.Log.Warn("this major version of PostgreSQL was never tested with witness-agent", slog.String("version", major))
	}
	return err
}
