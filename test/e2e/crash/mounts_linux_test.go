package crash

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/witnessd/witnessd/test/need"
)

const privateMounts = "CRASH_PRIVATE_MOUNTS"

// withPrivateMounts reruns the calling test in a process with its own mount namespace. It reports whether the
// caller is that process.
func withPrivateMounts(t *testing.T) bool {
	t.Helper()
	need.Root(t, "mounts")
	if os.Getenv(privateMounts) != "" {
		// What is mounted here must not appear outside.
		if err := syscall.Mount("none", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
			t.Fatalf("make mounts private: %v", err)
		}
		return true
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v") // it has a time limit of its own
	cmd.Env = append(os.Environ(), privateMounts+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	out, err := cmd.CombinedOutput()
	t.Logf("in its own mounts:\n%s", out)
	if err != nil {
		t.Fatalf("the test in its own mount namespace: %v", err)
	}
	return false
}

// smallDisk is a separate in-memory file system.
type smallDisk struct {
	dir    string
	filler string
}

// mountOver mounts a small disk over a directory, preserving its contents.
func mountOver(dir string, size int) (*smallDisk, error) {
	aside := dir + ".aside"
	if err := errors.Join(os.Rename(dir, aside), os.Mkdir(dir, 0o700)); err != nil {
		return nil, err
	}
	if err := syscall.Mount("none", dir, "tmpfs", 0, fmt.Sprintf("mode=0700,size=%d", size)); err != nil {
		return nil, fmt.Errorf("mount %s: %w", dir, err)
	}
	return &smallDisk{dir: dir, filler: filepath.Join(dir, "lost+found")},
		errors.Join(os.CopyFS(dir, os.DirFS(aside)), restrictModes(dir))
}

// restrictModes restores the modes that copying lost: a node refuses files that others can read.
func restrictModes(dir string) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.IsDir() {
			return os.Chmod(path, 0o700)
		}
		return os.Chmod(path, 0o600)
	})
}

// fill fills the disk, leaving about the given number of bytes free.
func (d *smallDisk) fill(leave int64) error {
	var st syscall.Statfs_t
	if err := syscall.Statfs(d.dir, &st); err != nil {
		return err
	}
	free := int64(st.Bfree) * st.Bsize
	f, err := os.OpenFile(d.filler, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err = f.Write(make([]byte, max(0, free-leave))); errors.Is(err, syscall.ENOSPC) {
		return nil // some of it is for the filler itself
	}
	return err
}

func (d *smallDisk) freeSpace() error { return os.RemoveAll(d.filler) }

// readOnly requires that no file on the disk is open.
func (d *smallDisk) readOnly(yes bool) error {
	flags := uintptr(syscall.MS_REMOUNT)
	if yes {
		flags |= syscall.MS_RDONLY
	}
	return syscall.Mount("none", d.dir, "tmpfs", flags, "")
}

func (d *smallDisk) unmount() error { return syscall.Unmount(d.dir, syscall.MNT_DETACH) }
