//go:build linux

package postgres

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/test/need"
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
	check(t, os.Symlink(dir, b.inst.Path("pg_tblspc/99999")))
	b.awaitPairReady()

	root, err := os.Open(dir)
	check(t, err)
	defer root.Close()
	const shutdown = 0x8004587d // EXT4_IOC_SHUTDOWN
	check(t, unix.IoctlSetPointerInt(int(root.Fd()), shutdown, 0))
	b.awaitNotReady("promote_end_recovery", "input/output error")
}
