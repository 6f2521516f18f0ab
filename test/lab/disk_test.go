//go:build linux

package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func diskOf(t *testing.T) *disk {
	t.Helper()
	requireRoot(t)
	dir := t.TempDir()
	d, err := newDisk(dir, "test", filepath.Join(dir, "at"), 32)
	must(t, err)
	t.Cleanup(func() {
		if err := d.close(); err != nil {
			t.Error(err)
		}
	})
	return d
}

// writeBlock appends a block to a file on the disk and syncs it.
func (d *disk) writeBlock(name string) error {
	f, err := os.OpenFile(filepath.Join(d.at, name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Write(make([]byte, 8192)); err != nil {
		return err
	}
	return f.Sync()
}

func fillerSize(t *testing.T, d *disk) int64 {
	t.Helper()
	info, err := d.full.file.Stat()
	must(t, err)
	return info.Size()
}

func TestFullDisk(t *testing.T) {
	d := diskOf(t)
	for range 100 {
		must(t, d.writeBlock("old"))
	}
	must(t, d.startFilling())
	if err := d.writeBlock("new"); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("writing to a full disk: %v", err)
	}
	before := fillerSize(t, d)
	must(t, os.Remove(filepath.Join(d.at, "old")))
	// Writing earlier would race with the filler. The margin is for blocks that ext4 uses for metadata.
	const margin = 10
	await(t, "the filler to take the removed file's space", func() bool {
		return fillerSize(t, d) >= before+(100-margin)*8192
	})
	var err error
	for i := 0; i < 2*margin && err == nil; i++ {
		err = d.writeBlock("new")
	}
	if !errors.Is(err, unix.ENOSPC) {
		t.Errorf("writing to a full disk from which something was removed: %v", err)
	}
	d.stopFilling()
	if err := d.writeBlock("new"); err != nil {
		t.Errorf("writing when there is room again: %v", err)
	}
}

func TestReadOnlyDisk(t *testing.T) {
	d := diskOf(t)
	must(t, d.writeBlock("file"))
	// It must be possible while the disk is in use.
	user := exec.Command("sh", "-c", "exec 3>>using; sleep 60")
	user.Dir = d.at
	must(t, user.Start())
	ended := make(chan struct{})
	go func() {
		_ = user.Wait() // it is killed
		close(ended)
	}()
	must(t, d.injectError())
	if err := d.writeBlock("file"); !errors.Is(err, unix.EROFS) {
		t.Errorf("writing to a read-only disk: %v", err)
	}
	if _, err := os.ReadFile(filepath.Join(d.at, "file")); err != nil {
		t.Errorf("reading from a read-only disk: %v", err)
	}
	must(t, d.repair())
	if err := d.writeBlock("file"); err != nil {
		t.Errorf("writing to a repaired disk: %v", err)
	}
	select {
	case <-ended:
	case <-time.After(5 * time.Second):
		_ = user.Process.Kill()
		t.Error("a process that used the disk is still running")
	}
}

// A new fleet unmounts the disk of a killed fleet, but not that of a running one.
func TestLeftDisks(t *testing.T) {
	mine, left := diskOf(t), diskOf(t)
	dead := exec.Command("true")
	must(t, dead.Run())
	must(t, left.unmount())
	image := filepath.Join(filepath.Dir(left.image), fmt.Sprintf("%s%d-x.img", diskPrefix, dead.Process.Pid))
	must(t, os.Rename(left.image, image))
	left.image = image
	must(t, left.mount())
	must(t, removeLeftDisks())
	mounts, err := os.ReadFile("/proc/self/mounts")
	must(t, err)
	if strings.Contains(string(mounts), left.at) || !strings.Contains(string(mounts), mine.at) {
		t.Errorf("mounted: a dead fleet's %v, a running one's %v", strings.Contains(string(mounts), left.at),
			strings.Contains(string(mounts), mine.at))
	}
}

// An unmounted disk has no users; otherwise killing them would kill unrelated processes.
func TestUnmountedDiskHasNoUsers(t *testing.T) {
	requireRoot(t)
	d := &disk{at: t.TempDir()}
	if got := d.listUsers(); len(got) > 0 {
		t.Errorf("users: %v", got)
	}
	if err := d.unmount(); err != nil {
		t.Error(err)
	}
}
