package state

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/need"
)

const fullDisk = "EPOCHFILE_FULL_DISK"

// TestEpochFileOnFullDisk saves to a full disk, which works while space is reserved, and to a read-only disk,
// which fails and leaves the file unchanged. CheckSave predicts both. The mount is private to a child process.
func TestEpochFileOnFullDisk(t *testing.T) {
	need.Root(t, "mounts")
	if os.Getenv(fullDisk) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
		cmd.Env = append(os.Environ(), fullDisk+"=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("the test in its own mount namespace: %v\n%s", err, out)
		}
		return
	}
	dir := t.TempDir()
	mount := func(from string, flags uintptr, data string) {
		t.Helper()
		if err := syscall.Mount("none", from, "tmpfs", flags, data); err != nil {
			t.Fatal(err)
		}
	}
	if err := syscall.Mount("none", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
		t.Fatal(err)
	}
	mount(dir, 0, "size=65536")
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })

	f := EpochFile{path: filepath.Join(dir, "main.epoch")}
	old, next := goldenFiles()["primary.epoch"], goldenFiles()["released.epoch"]
	refused := func(why error) {
		t.Helper()
		if _, err := f.CheckSave(); err == nil {
			t.Errorf("CheckSave passes, and Save is going to fail with %v", why)
		}
		if err := f.Save(next); !errors.Is(err, why) || !strings.Contains(err.Error(), dir) {
			t.Errorf("saved with %v, want %v", err, why)
		}
		if got, known, err := f.Load(); err != nil || !known || got != old {
			t.Errorf("the file holds %+v (known: %v, error: %v)", got, known, err)
		}
	}
	if err := f.Save(old); err != nil {
		t.Fatal(err)
	}
	if full, err := f.CheckSave(); full || err != nil {
		t.Fatalf("CheckSave with room: full %v, %v", full, err)
	}
	filler := filepath.Join(dir, "filler")
	fill := func() {
		t.Helper()
		if err := os.WriteFile(filler, make([]byte, 1<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("filled: %v", err)
		}
	}
	for _, file := range []lease.File{next, old, next, old} {
		fill() // takes whatever the last save has freed
		if full, err := f.CheckSave(); !full || err != nil {
			t.Fatalf("CheckSave on a full disk: full %v, %v", full, err)
		}
		if err := f.Save(file); err != nil {
			t.Fatal(err)
		}
		if got, _, err := f.Load(); err != nil || got != file {
			t.Fatalf("the file holds %+v, %v", got, err)
		}
	}
	if err := os.Remove(f.path + filesys.SpareSuffix); err != nil {
		t.Fatal(err)
	}
	fill()
	refused(syscall.ENOSPC)
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	lock := func() {
		t.Helper()
		l, err := In(dir, dir).Lock()
		if err != nil {
			t.Fatal(err)
		}
		_ = l.Close()
	}
	lock()
	mount(dir, syscall.MS_REMOUNT|syscall.MS_RDONLY, "")
	lock() // an agent can start, and report the problem
	refused(syscall.EROFS)
	mount(dir, syscall.MS_REMOUNT, "")
	// What the failed attempts have left does not matter.
	if err := f.Save(next); err != nil {
		t.Fatal(err)
	}
	if got, _, err := f.Load(); err != nil || got != next {
		t.Errorf("the file holds %+v, %v", got, err)
	}
}
