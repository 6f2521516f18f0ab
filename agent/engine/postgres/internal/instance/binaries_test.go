//go:build linux

package instance

import (
	"os"
	"path/filepath"
	"testing"
)

// TestFindPrograms checks that the binaries match the data's major version rather than the newest one.
func TestFindPrograms(t *testing.T) {
	dir := t.TempDir()
	for _, version := range []string{"lib/9", "lib/15", "lib/18", "pgsql-17"} {
		check(t, os.MkdirAll(filepath.Join(dir, version, "bin"), 0o755))
		check(t, os.WriteFile(filepath.Join(dir, version, "bin/postgres"), nil, 0o755))
	}
	places := []string{dir + "/lib/*/bin", dir + "/pgsql-*/bin"}
	for major, want := range map[int]string{0: "lib/18/bin", 15: "lib/15/bin", 17: "pgsql-17/bin"} {
		if got, err := findBinDir(places, major); err != nil || got != filepath.Join(dir, want) {
			t.Errorf("for %d: %s, %v", major, got, err)
		}
	}
	if got, err := findBinDir(places, 16); err == nil {
		t.Errorf("for 16, which is not there: %s", got)
	}
	if _, err := knownVersion("14"); err == nil {
		t.Error("PostgreSQL 14 is accepted")
	}
	if tested, err := knownVersion("19"); err != nil || tested {
		t.Errorf("PostgreSQL 19: %v, %v", tested, err)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
