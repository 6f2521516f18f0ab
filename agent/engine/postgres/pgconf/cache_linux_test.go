package pgconf

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
)

// Reading /proc/self/mem from its start fails like a broken disk. In virtual time, no read is too slow.
func TestCacheKeepsThePasswordOnlyWhileItsDiskFails(t *testing.T) {
	for _, source := range []string{"passfile", "PGPASSFILE"} {
		file, conninfo := filepath.Join(t.TempDir(), "pass"), "host=db1 user=u sslmode=disable"
		t.Setenv("PGPASSWORD", "")
		t.Setenv("PGPASSFILE", file)
		if source == "passfile" {
			t.Setenv("PGPASSFILE", "")
			conninfo += " passfile='" + file + "'"
		}
		synctest.Test(t, func(t *testing.T) {
			var cache ConnStringCache
			want := func(changed error, password string) {
				t.Helper()
				cfg, err := cache.ParseOrLast(t.Context(), conninfo)
				if err := errors.Join(changed, err); err != nil {
					t.Fatal(err)
				}
				if cfg.Password != password {
					t.Errorf("with %s: got the password %q; want %q", source, cfg.Password, password)
				}
				cfg.Password = "modified by the caller"
			}
			write := func(line string) error {
				return errors.Join(os.RemoveAll(file), os.WriteFile(file, []byte(line), 0o600))
			}
			fail := func() error { return errors.Join(os.RemoveAll(file), os.Symlink("/proc/self/mem", file)) }
			want(fail(), "")
			want(write("*:*:*:*:first"), "first")
			want(fail(), "first")
			if _, err := cache.Parse(t.Context(), conninfo); !errors.Is(err, syscall.EIO) {
				t.Errorf("with %s: Parse returned %v; want the disk's error", source, err)
			}
			want(write("db2:*:*:*:other"), "")
			want(write("*:*:*:*:second"), "second")
			want(os.Remove(file), "")
		})
	}
}
