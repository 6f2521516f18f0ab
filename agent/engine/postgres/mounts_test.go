//go:build linux

package postgres

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/postgrestest"
)

// TestUnmounted: an empty data directory whose file system is missing is not taken for a new host's.
func TestUnmounted(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	a.becomePrimary(b)
	b.becomeMirror(a)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	if err := b.inst.CheckMounted(); err != nil {
		t.Errorf("nothing is missing: %v", err)
	}

	// Simulate a dedicated disk that is not mounted after a reboot.
	data := b.Engine.cfg.DataDir
	text, err := json.Marshal(instance.LastPlace{Mounts: map[string]string{data: filepath.Dir(data)}})
	check(t, err)
	check(t, os.WriteFile(b.inst.PlaceFile(), text, 0o600))
	check(t, os.Rename(data, data+".elsewhere"))
	if got := b.observeState(); got.Data != engine.DataUnknown || !strings.Contains(got.NotPromotable, "not mounted") {
		t.Errorf("without its file system: %+v", got)
	}
	if clones, err := b.followCountingClones(1, eventTimeout, a); err == nil || clones > 0 ||
		!strings.Contains(err.Error(), "not mounted") {
		t.Errorf("%d clones; %v", clones, err)
	}
	check(t, os.Rename(data+".elsewhere", data))
	b.becomeMirror(a)
}

// TestUnmountedTablespace checks that no server starts while a tablespace is unmounted, because it would recreate
// the files.
func TestUnmountedTablespace(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	space := filepath.Join(filepath.Dir(a.inst.Path("")), "space")
	check(t, postgrestest.OwnDir(space, a.cfg.OSUser))
	a.mustExec("create tablespace space location '" + space + "'")
	a.mustExec("create table t tablespace space as select 1 as n")
	a.crashServer()
	text, err := json.Marshal(instance.LastPlace{Mounts: map[string]string{space: space}})
	check(t, err)
	check(t, os.WriteFile(a.inst.PlaceFile(), text, 0o600))
	check(t, os.Rename(space, space+".elsewhere"))
	check(t, postgrestest.OwnDir(space, a.cfg.OSUser))
	if err := a.Promote(timeoutContext(t, eventTimeout), b.asPeer()); !errors.Is(err, instance.ErrUnmounted) {
		t.Errorf("without the file system: %v", err)
	}
	check(t, os.Remove(space))
	check(t, os.Rename(space+".elsewhere", space))
	a.becomePrimary(b)
	if got := a.queryValue("select n from t"); got != "1" {
		t.Errorf("got %q", got)
	}
}

func TestPromisedMounts(t *testing.T) {
	dir := t.TempDir()
	fstab := filepath.Join(dir, "fstab")
	check(t, os.WriteFile(fstab, []byte("# disks\nUUID=1 / ext4 defaults 0 1\n/dev/sdb /with\\040blank xfs noauto 0 0\n"+
		"/dev/sdc none swap sw 0 0\n"), 0o600))
	check(t, os.WriteFile(filepath.Join(dir, "srv-pg.mount"), []byte("[Mount]\nWhat=/dev/sdd\nWhere=/srv/pg\n"), 0o600))
	got := filesys.PromisedMounts(fstab, dir)
	if len(got) != 3 || got["/with blank"] != fstab || got["/srv/pg"] == "" {
		t.Errorf("got %v", got)
	}
	if at := filesys.MountOf("/srv/pg/main", []string{"/", "/srv", "/srv/pgx"}); at != "/srv" {
		t.Errorf("the mount point is %s", at)
	}
}
