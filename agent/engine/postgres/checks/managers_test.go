//go:build linux

package checks

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
)

// TestIdentify covers the ways to start each daemon. test/e2e/movein runs the real ones.
func TestIdentify(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFile(t, "one.yml", "scope: a\npostgresql:\n  data_dir: /one\n")
	writeFile(t, "many/a.yml", "postgresql: {data_dir: /first}")
	writeFile(t, "many/b.yaml", "postgresql: {data_dir: /last}")
	writeFile(t, "many/c.bak", "postgresql: {data_dir: /ignored}")
	writeFile(t, "broken.yml", "postgresql: [")
	writeFile(t, "repmgr.conf", "#data_directory='/old'\ndata_directory='/two' # moved\n")
	if err := syscall.Mkfifo("pipe", 0o600); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"python3 /usr/bin/patroni one.yml":  "Patroni /one",
		"python3 -s -m patroni many":        "Patroni /last",
		"patroni broken.yml":                "Patroni ",
		"patroni pipe":                      "Patroni ",
		"python3 patroni.py":                "Patroni ",
		"python3 /usr/bin/patronictl list":  "",
		"python3 check.py patroni":          "",
		"python3":                           "",
		"repmgrd -f repmgr.conf":            "repmgr /two",
		"repmgrd --config-file=repmgr.conf": "repmgr /two",
		"repmgrd -f":                        "repmgr ",
		"pg_autoctl run --pgdata /three":    "pg_auto_failover /three",
		"pg_autoctl watch --pgdata /three":  "",
	} {
		args, got := strings.Fields(line), ""
		for _, m := range listManagers() {
			if dir, is := m.identify(command{pid: os.Getpid(), name: args[0], args: args}); is {
				got += m.name + " " + dir
			}
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func TestStoppedPatroni(t *testing.T) {
	for saved, refused := range map[string]bool{`{"pause": true}`: false, `{"ttl": 30}`: true, `{"pause": tr`: true} {
		in := &instance.Instance{Cfg: instance.Config{DataDir: t.TempDir()}}
		writeFile(t, in.Path(patroniFile), saved)
		if err := CheckTakeover(in); (err != nil) != refused {
			t.Errorf("%s: got %v, want a refusal: %v", saved, err, refused)
		}
		writeFile(t, in.Path(pgconf.RestFile), "")
		if c := FindManagerConflict(in); c != nil {
			t.Errorf("%s in a pair: got %v, want no conflict", saved, c)
		}
	}
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}
