package container

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/state"
)

func TestOnlyAReleasedDatabaseIsStarted(t *testing.T) {
	const data, released = "data/PG_VERSION", "main.released"
	for name, c := range map[string]struct {
		files          []string
		paired, starts bool
	}{
		"released":           {files: []string{data, released}, starts: true},
		"lost epoch file":    {files: []string{data}},
		"removal underway":   {files: []string{data, released}, paired: true},
		"damaged epoch file": {files: []string{data, released, "main.epoch"}},
		"restart gate":       {files: []string{data, released, "data/standby.signal"}},
		"no data":            {files: []string{released}},
	} {
		dir := t.TempDir()
		d := database{image: postgresImage{}, store: state.In(dir, dir)}
		d.instance = config.Instance{Name: "main", Engine: config.EnginePostgres}
		d.instance.Postgres.DataDir = filepath.Join(dir, "data")
		for _, file := range c.files {
			writeFiles(t, dir, map[string]string{file: "x"})
		}
		if c.paired {
			if err := d.store.Epoch("main").Save(hold.File{Pair: "p-1", Epoch: 1, Primary: "db1"}); err != nil {
				t.Fatal(err)
			}
		}
		if d.isReleased() != c.starts {
			t.Errorf("%s: starts: %v", name, !c.starts)
		}
	}
}

func TestRotateLog(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"short": "abc", "long": "abcdef", "other": "private"})
	for _, link := range []string{"link", "long.1"} {
		if err := os.Symlink("other", filepath.Join(dir, link)); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"short", "long", "link", "missing"} {
		if err := rotateLog(filepath.Join(dir, name), 4); (err != nil) != (name == "link") {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, want := range map[string]string{"short": "abc", "long": "", "long.1": "cdef", "other": "private"} {
		if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != want || err != nil {
			t.Errorf("%s has %q, %v; want %q", name, got, err, want)
		}
	}
}
