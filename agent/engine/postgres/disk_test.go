//go:build linux

package postgres

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/test/need"
)

// TestFailedTablespace: replay never touches an idle tablespace, but a promotion does.
func TestFailedTablespace(t *testing.T) {
	t.Parallel()
	need.Root(t, "mounts")
	need.Program(t, "mkfs.ext4")
	_, b := newPair(t)
	dir, image := b.cfg.DataDir+"-space", filepath.Join(t.TempDir(), "image")
	check(t, os.Mkdir(dir, 0o700))
	check(t, exec.Command("mkfs.ext4", "-q", image, "16M").Run())
	check(t, exec.Command("mount", "-o", "loop", image, dir).Run())
	t.Cleanup(func() { check(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	check(t, os.Chown(dir, b.user.UID, b.user.GID))
	b.addTablespace(dir)

	root, err := os.Open(dir)
	check(t, err)
	defer root.Close()
	const shutdown = 0x8004587d // EXT4_IOC_SHUTDOWN
	check(t, unix.IoctlSetPointerInt(int(root.Fd()), shutdown, 0))
	b.awaitNotReady("promote_end_recovery", "input/output error")
}

// addTablespace links an idle tablespace into a mirror.
func (h *host) addTablespace(dir string) {
	h.t.Helper()
	h.runShell("mkdir -p " + dir + "/PG_" + h.inst.Major() + "_1 && ln -s " + dir + " pg_tblspc/99999")
	h.awaitPairReady()
}

func TestTablespaceVanishesUnderMirror(t *testing.T) {
	t.Parallel()
	_, b := newPair(t)
	dir := b.cfg.DataDir + "-space"
	b.addTablespace(dir)
	b.runShell("mv " + dir + "/PG_* ..") // An unmount leaves the empty mount point.
	b.awaitNotReady("promote_end_recovery", "the files of the tablespace at "+dir+" are missing")
	b.runShell("mv ../PG_* " + dir)
	b.awaitPairReady()
}
