package pgconfig

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
)

// A directory in the file's place stands for a disk that fails every read. In virtual time, no read is too slow.
func TestCacheKeepsThePasswordOnlyWhileItsDiskFails(t *testing.T) {
	for _, source := range []string{"passfile", "PGPASSFILE"} {
		file, conninfo := filepath.Join(t.TempDir(), "pass"), "host=db1 user=u sslmode=disable"
		t.Setenv("PGPASSWORD", "")
		t.Setenv("PGPASSFILE", file)
		if source == "passfile" {
			t.Setenv("PGPASSFILE", "")
			conninfo += " passfile='" + filepath.ToSlash(file) + "'"
		}
		synctest.Test(t, func(t *testing.T) {
			var cache Cache
			want := func(changed error, password string) {
				t.Helper()
				cfg, err := cache.Parse(t.Context(), conninfo)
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
			want(os.Mkdir(file, 0o700), "")
			want(write("*:*:*:*:first"), "first")
			want(errors.Join(os.Remove(file), os.Mkdir(file, 0o700)), "first")
			want(write("db2:*:*:*:other"), "")
			want(write("*:*:*:*:second"), "second")
			want(os.Remove(file), "")
		})
	}
}
