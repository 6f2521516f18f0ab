package instance

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"testing/synctest"
	"time"
)

func TestList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := t.TempDir()
		write := func(name, content string) {
			t.Helper()
			name = filepath.Join(data, name)
			if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		var files UnloggedFiles
		want := map[string][]UnloggedRelation{}
		compare := func(when string) {
			t.Helper()
			if got, err := files.List(data); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %v, %v; want %v", when, got, err, want)
			}
		}
		for name, content := range map[string]string{
			"PG_VERSION": "17\n", "base/5/100": "logged", "base/5/101": "", "base/5/101_init": "", "base/6/100": "logged",
			"base/pgsql_tmp/1": "x", "pg_tblspc/9/PG_16_1/5/102": "x", "pg_tblspc/9/PG_16_1/5/102_init": "",
		} {
			write(name, content)
		}
		compare("at first")

		// A change within one tick of the file system's clock leaves the directory's time as it is.
		dir := filepath.Join(data, "base", "6")
		before, err := os.Stat(dir)
		if err != nil {
			t.Fatal(err)
		}
		write("base/6/103", "rows")
		write("base/6/103_init", "")
		if err := os.Chtimes(dir, time.Time{}, before.ModTime()); err != nil {
			t.Fatal(err)
		}
		want["6"] = []UnloggedRelation{{defaultTablespace, "103"}}
		time.Sleep(settleDelay)
		compare("after a new table")

		write("base/5/101", "rows")
		write("pg_tblspc/9/PG_17_2/7/104", "rows")
		write("pg_tblspc/9/PG_17_2/7/104_init", "")
		want["5"], want["7"] = []UnloggedRelation{{defaultTablespace, "101"}}, []UnloggedRelation{{"9", "104"}}
		compare("after rows were added to a known table, and in a tablespace")
	})
}
