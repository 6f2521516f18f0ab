//go:build linux

package upgrade

import (
	"encoding/binary"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
)

// createUpgradedStandby creates both versions' files, with the new WAL directory inside the old one and a shared
// tablespace, and then runs a script. The files that a cleanup must keep contain "keep".
func createUpgradedStandby(t *testing.T, script string) (root string, j *job) {
	root, in := createInstance(t, "/data", "/data")
	j, err := planJob(in.Cfg, in, 17)
	must(t, err)
	must(t, move(j.DataDir, j.savedDir()))
	control := func(state uint32) string { return string(binary.NativeEndian.AppendUint32(make([]byte, 16), state)) }
	must(t, createFiles(root, map[string]string{
		"data/PG_VERSION": "17", "data.before-upgrade/global/pg_control": control(2), "promoted": control(1),
		"disk/wal/000000010000000000000001": "", "disk/wal/00000002.history": "", "disk/wal/archive_status/1.done": "",
		"disk/wal/new/000000010000000000000001": "keep", "disk/wal/20260101-backup/base.tar": "keep",
		"disk/space/PG_15_1/1": "", "disk/space/PG_17_1/1": "keep",
	}))
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", `old=$PWD/data.before-upgrade; rm -r "$old/pg_wal"
		ln -s "$PWD/disk/wal" "$old/pg_wal"; ln -s "$PWD/disk/wal/new" data/pg_wal
		for d in data "$old"; do mkdir "$d/pg_tblspc"; ln -s "$PWD/disk/space" "$d/pg_tblspc/1"; done; `+script)
	cmd.Dir = root
	must(t, cmd.Run())
	return root, j
}

func TestCleanupDeletesOnlyTheOldVersion(t *testing.T) {
	root, j := createUpgradedStandby(t, "touch disk/wal/archive_status/2.ready")
	must(t, j.checkExpendable(true))
	must(t, removeCluster(j.savedDir(), j.From))
	left := readFiles(t, root+"/disk")
	if !slices.Equal(slices.Collect(maps.Values(left)), []string{"keep", "keep", "keep"}) {
		t.Errorf("left: %q, want the three files to keep", left)
	}
}

func TestCleanupKeepsWhatIsNeeded(t *testing.T) {
	for script, want := range map[string]string{
		`ln -sfn ../disk/wal data/pg_wal`:                        "pg_wal is also that of",
		`mv disk/wal/new "$old"; ln -sfn "$old/new" data/pg_wal`: "would also delete",
		`cp -a "$old" data.diverged-1`:                           "pg_wal is also that of",
		`cp -a "$old" restored; rm restored/pg_wal`:              "would also delete",
		`rm -r "$old"; ln -s data "$old"`:                        "symbolic link",
		`cp promoted "$old/global/pg_control"`:                   "last run as a primary",
		`: >"$old/global/pg_control"`:                            "damaged",
		`touch "$old"/` + detachedFile:                           "did not replicate",
		`touch disk/wal/archive_status/2.ready`:                  "unarchived WAL",
	} {
		_, j := createUpgradedStandby(t, script)
		if err := j.checkExpendable(false); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("after %s: %v, want %q", script, err, want)
		}
	}
}

func TestCleanupNeedsTheUpgradedServer(t *testing.T) {
	for phase, want := range map[instance.UpgradePhase]string{
		"": "record of its upgrade is missing", instance.UpgradeConverted: errPending.Error(),
		instance.UpgradeCommitted: "has not finished", instance.UpgradeFinished: "must be running",
	} {
		root, j := createUpgradedStandby(t, "")
		if phase != "" {
			must(t, j.saveRecord(phase))
		}
		before := readFiles(t, root)
		_, err := CleanUp(t.Context(), j.old.Cfg, j.old, false, true)
		if !strings.Contains(fmt.Sprint(err), want) || !maps.Equal(before, readFiles(t, root)) {
			t.Errorf("phase %q: %v, want %q and no change", phase, err, want)
		}
	}
}
