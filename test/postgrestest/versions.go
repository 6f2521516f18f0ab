package postgrestest

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
)

// MajorVariable names the environment variable that chooses the version of PostgreSQL for all tests, such as 17.
const MajorVariable = "POSTGRES_MAJOR"

// unpackedDir returns where deploy/ci/unpack-postgres puts versions that are not installed.
func unpackedDir() string {
	if dir := os.Getenv("POSTGRES_VERSIONS"); dir != "" {
		return dir
	}
	return "/var/cache/witnessd-tests/postgresql"
}

// OtherVersions returns the versions that tests run with beside the installed one.
func OtherVersions() []string { return []string{"17", "18"} }

// Binaries names the directory of the PostgreSQL to test with: the version that MajorVariable asks for, or else the
// newest that is installed.
func Binaries() (string, error) {
	if major := os.Getenv(MajorVariable); major != "" {
		return BinariesOf(major)
	}
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if err != nil {
		return "", fmt.Errorf("look for PostgreSQL: %w", err)
	}
	best, newest := "", 0
	for _, path := range found {
		dir := filepath.Dir(path)
		if n, err := strconv.Atoi(filepath.Base(filepath.Dir(dir))); err == nil && n > newest {
			best, newest = dir, n
		}
	}
	if best != "" {
		return best, nil
	}
	path, err := exec.LookPath("postgres")
	if err != nil {
		return "", fmt.Errorf("look for PostgreSQL: %w", err)
	}
	return filepath.Dir(path), nil
}

// BinariesOf names the directory of a major version's binaries, installed or unpacked.
func BinariesOf(major string) (string, error) {
	places := []string{
		filepath.Join("/usr/lib/postgresql", major, "bin"),
		filepath.Join(unpackedDir(), major, "usr/lib/postgresql", major, "bin"),
	}
	i := slices.IndexFunc(places, func(dir string) bool {
		_, err := os.Stat(filepath.Join(dir, "postgres"))
		return err == nil
	})
	if i < 0 {
		return "", fmt.Errorf("PostgreSQL %s is in none of %q; run deploy/ci/unpack-postgres %s: %w", major, places, major,
			fs.ErrNotExist)
	}
	return places[i], nil
}

// Major returns the major version of the programs in a directory.
func Major(dir string) (string, error) {
	out, err := exec.Command(filepath.Join(dir, "postgres"), "--version").Output()
	if err != nil {
		return "", fmt.Errorf("ask for PostgreSQL's version: %w", err)
	}
	return regexp.MustCompile(`[0-9]+`).FindString(string(out)), nil
}
