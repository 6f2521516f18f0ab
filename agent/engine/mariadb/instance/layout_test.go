//go:build linux

package instance

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/need"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, dir, text, names string) {
	t.Helper()
	for name := range strings.FieldsSeq(names) {
		path := filepath.Join(dir, name)
		check(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o750), os.WriteFile(path, []byte(text), 0o640)))
	}
}

// expect checks the content of files. A missing one has "".
func expect(t *testing.T, dir, want, names string) {
	t.Helper()
	for name := range strings.FieldsSeq(names) {
		if got, _ := os.ReadFile(filepath.Join(dir, name)); string(got) != want {
			t.Errorf("%s has %q, want %q", name, got, want)
		}
	}
}

const (
	databaseFiles = "data/ibdata1 data/mysql/db.frm redo/ib_logfile0 far/shop/t.frm remote/app/r.ibd"
	obsoleteFiles = "data/dropped/t.frm data/logs/bin.000001 data/master.info far/shop/dropped.frm"
	hostFiles     = "data/slow.log data/tls/key data/logs/README redo/notes far/shop/notes"
)

func newLayout(t *testing.T) (l Layout, root string) {
	t.Helper()
	root = resolve(t.TempDir())
	l = Layout{DataDir: root + "/data", User: dbuser.User{UID: os.Getuid(), GID: os.Getgid()},
		Options: map[string]string{"innodb_log_group_home_dir": "../redo", "log_bin": "logs/bin.log"}}
	write(t, root, "old", databaseFiles+" "+obsoleteFiles+" "+hostFiles+" far/archive/t.frm")
	write(t, root, root+"/remote/app/r.ibd", "data/app/r.isl")
	check(t, errors.Join(os.Symlink("../far/shop", root+"/data/shop"), os.Symlink("../far/archive", root+"/data/archive"),
		os.Chmod(l.DataDir, 0o755), os.Chmod(root+"/redo/ib_logfile0", 0o604)))
	return l, root
}

func snapshot(t *testing.T, root string) string {
	t.Helper()
	var all strings.Builder
	check(t, filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		text, _ := os.ReadFile(path)
		fmt.Fprintln(&all, path, resolve(path), info.Mode(), string(text))
		return err
	}))
	return all.String()
}

func stage(t *testing.T, l Layout, root string) *CloneLayout {
	t.Helper()
	c, err := l.NewClone(root+"/data.new", root+"/data.old")
	check(t, err)
	write(t, c.dir, "new", "ibdata1 ib_logfile0 mysql/db.frm shop/t.frm app/r.ibd")
	write(t, c.dir, root+"/remote/app/r.ibd", "app/r.isl")
	check(t, c.Arrange(t.Context()))
	return c
}

func TestInterruptedInstall(t *testing.T) {
	l, root := newLayout(t)
	c := stage(t, l, root)
	check(t, os.Rename(l.DataDir, c.plan.Aside))
	check(t, c.plan.Dirs[root+"/redo"].run(root+"/redo")) // The agent got this far before it crashed.
	_, err := l.Install(c.dir)
	check(t, errors.Join(err, os.Rename(c.dir, l.DataDir)))
	const saved = "redo/witness.old/ib_logfile0 far/shop.old/t.frm data.old/shop/t.frm remote/app/witness.old/r.ibd"
	expect(t, root, "old", saved)
	check(t, l.Remove(c.plan.Aside))
	expect(t, root, "new", databaseFiles+" data/shop/t.frm")
	expect(t, root, "old", hostFiles+" far/archive/t.frm")
	expect(t, root, "", obsoleteFiles+" data/archive/t.frm data/ib_logfile0 "+saved)
	for name, want := range map[string]fs.FileMode{"data": 0o755, "data/tls": 0o750, "redo/ib_logfile0": 0o604} {
		if info, err := os.Stat(filepath.Join(root, name)); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v, %v; want mode %v", name, info, err, want)
		}
	}
}

func TestAbandonedChangesLeaveNoTrace(t *testing.T) {
	l, root := newLayout(t)
	before := snapshot(t, root)
	check(t, l.Remove(stage(t, l, root).dir))
	_, err := l.Vacate(t.Context(), root+"/data.old")
	check(t, err)
	expect(t, root, "", databaseFiles+" "+obsoleteFiles)
	expect(t, root, "old", hostFiles+" data/shop/notes")
	check(t, l.UndoVacate(root+"/data.old"))
	if after := snapshot(t, root); after != before || IsVacant(l.DataDir) {
		t.Errorf("before:\n%safter:\n%s", before, after)
	}
}

func TestDryRun(t *testing.T) {
	l, root := newLayout(t)
	promised := map[string]string{root + "/far": "fstab"}
	check(t, errors.Join(l.checkMounts([]string{root + "/far"}, promised), l.CheckHiddenDirs(), l.CheckReplaceable()))
	needs := l.SpaceNeeds(1100, map[string]int64{"shop": 1000})
	if needs[root+"/far/shop"] != 1100 || needs[root] != 100+datadir.Headroom(100) {
		t.Errorf("space: %v", needs)
	}
	check(t, errors.Join(os.RemoveAll(root+"/far"), os.RemoveAll(root+"/redo"), os.Mkdir(root+"/data/.cache", 0o700)))
	for want, err := range map[string]error{
		"not mounted": l.checkMounts(nil, promised), "inside data_dir": l.checkMounts([]string{root + "/data/logs"}, nil),
		".cache": l.CheckHiddenDirs(), "/redo": l.CheckReplaceable(),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestPlanCannotNameAnotherDirectory(t *testing.T) {
	l, root := newLayout(t)
	c := stage(t, l, root)
	check(t, errors.Join(os.Rename(l.DataDir, root+"/other"), os.Symlink("other", root+"/data.link")))
	for _, name := range []string{"/other", "/data.link", "/data.new/../other"} {
		c.plan.Aside = root + name
		check(t, l.writePlan(c.dir, c.plan))
		before := snapshot(t, root)
		if _, err := l.Install(c.dir); err == nil || snapshot(t, root) != before {
			t.Fatalf("%s: files have changed, or no error: %v", name, err)
		}
	}
}

// TestVacantWithPipe: opening a named pipe would wait for a writer.
func TestVacantWithPipe(t *testing.T) {
	dir := t.TempDir()
	check(t, syscall.Mkfifo(dir+"/audit", 0o600))
	unmarked := IsVacant(dir)
	write(t, dir, "", vacantFile)
	if marked := IsVacant(dir); unmarked || !marked {
		t.Errorf("vacant: %t without the mark, %t with it", unmarked, marked)
	}
}

func TestUnneededMountAllowsClone(t *testing.T) {
	need.Root(t, "mounts")
	l, root := newLayout(t)
	disk := root + "/data/tmp"
	l.Options["tmpdir"], l.Options["slow_query_log_file"] = disk, "tmp/slow.log"
	check(t, errors.Join(os.Mkdir(disk, 0o700), syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=1m")))
	t.Cleanup(func() { check(t, syscall.Unmount(disk, syscall.MNT_DETACH)) })
	write(t, disk, "old", "a/dump key z")
	if err := l.CheckReplaceable(); !errors.Is(err, ErrMountMoves) {
		t.Fatal(err)
	}
	if c := stage(t, l, root); !filesys.IsDir(c.dir + "/tmp") {
		t.Error("the clone lacks the mount point")
	}
	l.Options["ssl_key"] = "tmp/key"
	if err := l.CheckReplaceable(); err == nil || errors.Is(err, ErrMountMoves) {
		t.Errorf("with a key on the disk: %v", err)
	}
}
