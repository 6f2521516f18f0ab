//go:build linux

package upgrade

import (
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func createFiles(dir string, files map[string]string) (err error) {
	for name, text := range files {
		name = filepath.Join(dir, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600))
	}
	return err
}

func readFiles(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	must(t, filepath.WalkDir(dir, func(name string, _ fs.DirEntry, err error) error {
		if text, err := os.ReadFile(name); err == nil {
			files[strings.TrimPrefix(name, dir)] = string(text)
		}
		return err
	}))
	return files
}

// createInstance creates the files of a stopped PostgreSQL 15.
func createInstance(t *testing.T, data, config string) (root string, in *instance.Instance) {
	root = t.TempDir()
	must(t, createFiles(root, map[string]string{
		"opt/17.2/postgres": "", "opt/17.10/postgres": "", config + "/postgresql.conf": "work_mem = 5MB",
		data + "/PG_VERSION": "15", data + "/global/pg_control": "old", data + "/base/1/16384": "rows",
		data + "/standby.signal": "", data + "/witness/rest.conf": "gate", data + "/pg_wal/00000002.history": "1",
		data + ".tls/server.key": "key",
	}))
	return root, &instance.Instance{
		Log: slog.New(slog.DiscardHandler), User: dbuser.User{UID: os.Getuid(), GID: os.Getgid()},
		Cfg: instance.Config{
			DataDir: root + data, ConfigFile: root + config + "/postgresql.conf", BinDir: root + "/opt/15.8", SocketDir: root,
		},
	}
}

// TestRevertAfterCrash stops after each step of an upgrade and of its revert. The record alone must restore every file.
func TestRevertAfterCrash(t *testing.T) {
	for data, config := range map[string]string{
		"/data": "/data", "/pgsql/15/data": "/pgsql/15/data", "/postgresql/15/main": "/etc/postgresql/15/main",
	} {
		root, in := createInstance(t, data, config)
		want := readFiles(t, root)
		j, err := planJob(in.Cfg, in, 17)
		must(t, err)
		saved := j.savedDir() + "/"
		steps := []func() error{
			func() error { return errors.Join(j.makeDirs(), j.saveRecord(instance.UpgradeBegun)) },
			func() error { return move(in.Cfg.DataDir, j.savedDir()) },
			func() error { return move(saved+pgconf.StandbySignal, saved+disabledSignal) },
			func() error { // pg_upgrade
				return errors.Join(move(saved+"global/pg_control", saved+"global/pg_control.old"),
					createFiles(j.stagingDir(), map[string]string{"PG_VERSION": "17", "global/pg_control": "new"}),
					os.Link(saved+"base/1/16384", j.stagingDir()+"/global/16384"), j.saveRecord(instance.UpgradeConverted))
			},
			j.installConfig, j.installData, j.installConfig, j.installData,
			j.uninstallData, j.removeNewCluster, j.restoreConfig, j.restoreData,
		}
		for last := range steps {
			must(t, runAll(steps[:last+1]...))
			_, pending, err := instance.ReadUpgrades(in.Cfg)
			if err != nil || !pending.Pending() {
				t.Fatalf("%s, step %d: got %+v, %v; want a pending upgrade", data, last, pending, err)
			}
			if last == len(steps)-1 && (&snapshot{inst: in, pending: pending}).isConvertedTo(17) {
				t.Errorf("%s: the restored old data could be committed", data)
			}
			must(t, newJob(in, pending).revert(t.Context()))
			if got := readFiles(t, root); !maps.Equal(got, want) {
				t.Fatalf("%s, step %d:\n got %q\nwant %q", data, last, got, want)
			}
		}
	}
}

func TestPlanRefuses(t *testing.T) {
	for file, want := range map[string]string{
		"etc/postgresql/17/main/postgresql.conf":       "pg_dropcluster --stop 17 main",
		"postgresql/17/main/PG_VERSION":                "is not empty",
		"postgresql/17/main.before-upgrade/PG_VERSION": "an earlier upgrade",
		"postgresql/15/main/pg_tblspc/16400/file":      "would not survive",
	} {
		root, in := createInstance(t, "/postgresql/15/main", "/etc/postgresql/15/main")
		must(t, createFiles(root, map[string]string{file: ""}))
		if _, err := planJob(in.Cfg, in, 17); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("with %s: got %v, want %q", file, err, want)
		}
	}
}

func TestNewPaths(t *testing.T) {
	root, in := createInstance(t, "/postgresql/15/main", "/etc/postgresql/15/main")
	j, err := planJob(in.Cfg, in, 17)
	must(t, err)
	if got, want := j.next.BinDir(), root+"/opt/17.10"; got != want {
		t.Errorf("binaries in %s, want %s", got, want)
	}
	text := strings.ReplaceAll("'~/postgresql/V/main' '~/etc/postgresql/V/main/pg_hba.conf' 'V/main' '/run/V-main.pid' "+
		"'~/postgresql/15/main2' '/backup~/postgresql/15/main'", "~", root)
	of := func(version string) string { return regexp.MustCompile(`\bV\b`).ReplaceAllString(text, version) }
	if got := string(j.replacePaths([]byte(of("15")))); got != of("17") {
		t.Errorf("\n got %s\nwant %s", got, of("17"))
	}
	must(t, errors.Join(j.makeDirs(), j.saveRecord(instance.UpgradeCommitted)))
	for version, want := range map[string]int{"15": 17, "16": 0, "17": 17} {
		got, _, err := instance.ReadUpgrades(instance.Config{DataDir: instance.DirOfVersion(j.DataDir, version)})
		if err != nil || got.To != want {
			t.Errorf("the instance configured as %s/main: got %+v, %v; want version %d", version, got, err, want)
		}
	}
}
