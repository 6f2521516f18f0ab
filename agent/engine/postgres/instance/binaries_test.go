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
	if tested, err := knownVersion("20"); err != nil || tested {
		t.Errorf("PostgreSQL 20: %v, %v", tested, err)
	}
}

func TestMajorOf(t *testing.T) {
	for version, want := range map[string]int{
		"15": 15, "15.4": 15, "18.6 (Debian 18.6-3)": 18, "19rc1 (Debian 19~rc1-1)": 19, "20devel": 20, "": 0, "main": 0,
	} {
		if got := MajorOf(version); got != want {
			t.Errorf("%q: got %d, want %d", version, got, want)
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
