package container

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
)

func TestOnlyAnUnmanagedDatabaseIsStarted(t *testing.T) {
	const data, unmanaged = "data/PG_VERSION", "main.unmanaged"
	for name, c := range map[string]struct {
		files  []string
		pair   *lease.File
		starts bool
	}{
		"unmanaged":           {files: []string{data, unmanaged}, starts: true},
		"lost epoch file":     {files: []string{data}},
		"removal underway":    {files: []string{data, unmanaged}, pair: &lease.File{Pair: "p-1", Epoch: 1}},
		"new pair is forming": {files: []string{data, unmanaged}, pair: &lease.File{Pair: "p-2"}, starts: true},
		"damaged epoch file":  {files: []string{data, unmanaged, "main.epoch"}},
		"restart gate":        {files: []string{data, unmanaged, "data/standby.signal"}},
		"no data":             {files: []string{unmanaged}},
	} {
		dir := t.TempDir()
		d := database{image: postgresImage{}, store: state.In(dir, dir)}
		d.instance = config.Instance{Name: "main", Engine: config.EnginePostgres}
		d.instance.Postgres.DataDir = filepath.Join(dir, "data")
		for _, file := range c.files {
			writeFiles(t, dir, map[string]string{file: "x"})
		}
		if c.pair != nil {
			c.pair.Primary = "db1"
			if err := d.store.Epoch("main").Save(*c.pair); err != nil {
				t.Fatal(err)
			}
		}
		if d.isUnmanaged() != c.starts {
			t.Errorf("%s: starts: %v", name, !c.starts)
		}
	}
}

func TestRotateLog(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"short": "abc", "long": "abcdef", "other": "private"})
	for _, link := range []string{"link", "long.old"} {
		if err := os.Symlink("other", filepath.Join(dir, link)); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"short", "long", "link", "missing"} {
		if err := rotateLog(filepath.Join(dir, name), 4); (err != nil) != (name == "link") {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, want := range map[string]string{"short": "abc", "long": "", "long.old": "cdef", "other": "private"} {
		if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != want || err != nil {
			t.Errorf("%s has %q, %v; want %q", name, got, err, want)
		}
	}
}
