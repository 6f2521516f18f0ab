//go:build linux

package postgres

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/test/need"
)

// TestFenceUnkillable fences a server whose backend waits for a frozen file system, where SIGKILL does not wake it. The
// backend's transaction must not commit when the disk returns.
func TestFenceUnkillable(t *testing.T) {
	t.Parallel()
	need.Root(t, "mounts")
	need.Program(t, "mkfs.ext4")
	a, b := serveAlone(t)
	dir, image := a.cfg.DataDir+"-frozen", filepath.Join(t.TempDir(), "image")
	check(t, os.Mkdir(dir, 0o700))
	check(t, exec.Command("mkfs.ext4", "-q", image, "16M").Run())
	check(t, exec.Command("mount", "-o", "loop", image, dir).Run())
	t.Cleanup(func() { check(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	check(t, os.Chown(dir, a.user.UID, a.user.GID))
	root, err := os.Open(dir)
	check(t, err)
	defer root.Close()
	const ioctlFreeze, ioctlThaw = 0xc0045877, 0xc0045878 // FIFREEZE, FITHAW
	check(t, unix.IoctlSetPointerInt(int(root.Fd()), ioctlFreeze, 0))
	thaw := sync.OnceFunc(func() { check(t, unix.IoctlSetPointerInt(int(root.Fd()), ioctlThaw, 0)) })
	defer thaw()

	c := a.newClient()
	c.Frontend().SendQuery(&pgproto3.Query{String: "insert into t values (-7); copy t to '" + dir + "/rows'"})
	check(t, c.Frontend().Flush())
	isStuck := func() bool { return slices.ContainsFunc(a.serverProcesses(), process.Process.Uninterruptible) }
	eventually(t, "a backend that waits for the disk", func() error {
		copies := a.queryValue("select count(*) from pg_stat_activity where query like 'insert%copy%'")
		if copies == "0" || !isStuck() {
			return errors.New("none")
		}
		return nil
	})
	if a.fence(); !isStuck() {
		t.Fatal("the backend has exited although its disk hangs")
	}
	thaw()
	a.becomePrimary(b)
	if got := a.queryValue("select count(*) from t where n = -7"); got != "0" {
		t.Errorf("%s rows were committed after the fence", got)
	}
}
