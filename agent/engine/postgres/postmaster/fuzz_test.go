//go:build linux

package postmaster

import (
	"os"
	"path/filepath"
	"testing"
)

// FuzzPidFile checks that any accepted postmaster.pid has a valid PID.
func FuzzPidFile(f *testing.F) {
	f.Add([]byte("4711\n/data\n1700000000\n5432\n/var/run/postgresql\n10.0.0.1\n  5432001    65538\nready   \n"))
	f.Add([]byte("-1\n"))
	f.Add([]byte("1"))
	f.Add([]byte("99999999999999999999\n\n\n\n\n\n\n"))
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, raw []byte) {
		if err := os.WriteFile(filepath.Join(dir, "postmaster.pid"), raw, 0o600); err != nil {
			t.Fatal(err)
		}
		if file, err := ReadPidFile(dir); err == nil && file.PID <= 0 {
			t.Fatalf("%q names process %d", raw, file.PID)
		}
	})
}
