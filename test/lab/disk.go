package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/test/blockdev"
	"github.com/witnessd/witnessd/test/testenv"
)

// disk is a file system of its own, in a file.
type disk struct {
	image  string
	at     string // where it is mounted
	full   *filler
	device *blockdev.Device // nil: it is as fast as the machine's

	failedUntil atomic.Int64 // the end of the last injected fault, in Unix nanoseconds
}

// diskPrefix starts the name of every image, followed by the creator's PID.
const diskPrefix = "wfl-disk-"

// newDisk creates a file system of size million bytes and mounts it.
func newDisk(dir, name, at string, size int) (*disk, error) {
	d, err := formatDisk(dir, name, at, size, "nodiscard")
	if err != nil {
		return nil, err
	}
	return d, d.mount()
}

// formatDisk creates an image with extended options of mkfs.ext4, and its mount point.
func formatDisk(dir, name, at string, size int, options string) (*disk, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("hosts with disks of their own need root: run this as root")
	}
	d := &disk{image: filepath.Join(dir, fmt.Sprintf("%s%d-%s.img", diskPrefix, os.Getpid(), name)), at: at}
	err := os.MkdirAll(at, 0o700)
	if err == nil {
		err = os.WriteFile(d.image, nil, 0o600)
	}
	if err == nil {
		err = os.Truncate(d.image, int64(size)*1e6)
	}
	if err != nil {
		return nil, fmt.Errorf("create disk %s: %w", name, err)
	}
	// -m 0: no blocks are reserved for root, which fills the disk.
	if err := run("mkfs.ext4", "-q", "-F", "-m", "0", "-E", options, d.image); err != nil {
		return nil, fmt.Errorf("create disk %s: %w", name, err)
	}
	return d, nil
}

// mount attaches a loop device, which is released on unmount.
func (d *disk) mount() error {
	if err := run("mount", "-o", "loop,errors=remount-ro", d.image, d.at); err != nil {
		taken, _ := filepath.Glob("/sys/block/loop*/loop/backing_file")
		return fmt.Errorf("mount a disk: %w; %d loop devices are taken (losetup -a lists them)", err, len(taken))
	}
	return nil
}

// run runs a short command.
func run(name string, args ...string) error { return runCommand(exec.Command(name, args...)) }

// runCommand includes the command's output in an error.
func runCommand(cmd *exec.Cmd) error {
	out, err := cmd.CombinedOutput()
	return testenv.Want(err == nil, "%s: %w: %s", strings.Join(cmd.Args, " "), err, strings.TrimSpace(string(out)))
}

// listUsers returns the processes with an open file or working directory on the disk.
func (d *disk) listUsers() []int {
	own, errOwn := os.Stat(d.at)
	above, errAbove := os.Stat(filepath.Dir(d.at))
	if errors.Join(errOwn, errAbove) != nil {
		return nil
	}
	device := own.Sys().(*syscall.Stat_t).Dev
	if above.Sys().(*syscall.Stat_t).Dev == device {
		return nil // nothing is mounted there: the users would be those of the machine's own disk
	}
	on := func(path string) bool {
		info, err := os.Stat(path)
		return err == nil && info.Sys().(*syscall.Stat_t).Dev == device
	}
	return findProcesses(func(pid string) bool {
		if on("/proc/" + pid + "/cwd") {
			return true
		}
		files, _ := os.ReadDir("/proc/" + pid + "/fd")
		for _, f := range files {
			if on("/proc/" + pid + "/fd/" + f.Name()) {
				return true
			}
		}
		return false
	})
}

// unmount kills the processes that use the disk and retries until it is unmounted.
func (d *disk) unmount() error {
	d.stopFilling()
	var err error
	for range 100 {
		if err = unix.Unmount(d.at, 0); err == nil || errors.Is(err, unix.EINVAL) {
			return nil // EINVAL: nothing is mounted there
		}
		killAll(d.listUsers)
		time.Sleep(20 * time.Millisecond)
	}
	return errors.Join(fmt.Errorf("unmount %s: %w", d.at, err), unix.Unmount(d.at, unmountLazily))
}

// injectError triggers an ext4 error, so that errors=remount-ro (Debian's default) makes the disk read-only. A
// plain remount fails while a file is open for writing.
func (d *disk) injectError() error {
	device, err := d.deviceName()
	if err != nil {
		return err
	}
	trigger := filepath.Join("/sys/fs/ext4", device, "trigger_fs_error")
	if err := os.WriteFile(trigger, []byte("disk of a test"), 0); err != nil {
		return fmt.Errorf("make %s read-only: %w", d.at, err)
	}
	probe := filepath.Join(d.at, ".probe")
	if err := os.WriteFile(probe, nil, 0o600); !errors.Is(err, unix.EROFS) {
		return fmt.Errorf("make %s read-only: a write returned %w", d.at, err)
	}
	return nil
}

// shutDown stops the file system, as the kernel does when its device has gone.
func (d *disk) shutDown() error {
	err := d.withRoot(func(fd int) error { return unix.IoctlSetPointerInt(fd, ioctlShutdown, shutdownFlushJournal) })
	if err != nil {
		return fmt.Errorf("make %s unreadable: %w", d.at, err)
	}
	return nil
}

// deviceName returns the loop device's name.
func (d *disk) deviceName() (string, error) {
	info, err := os.Stat(d.at)
	if err != nil {
		return "", err
	}
	link, err := os.Readlink(blockDeviceDir(info.Sys().(*syscall.Stat_t).Dev))
	if err != nil {
		return "", fmt.Errorf("find the device of %s: %w", d.at, err)
	}
	return filepath.Base(link), nil
}

// blockDeviceDir returns a device's directory in sysfs. The type of its number differs between systems.
func blockDeviceDir[T int32 | uint64](device T) string {
	return fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(uint64(device)), unix.Minor(uint64(device)))
}

// repair unmounts, checks and remounts the disk, killing its users.
func (d *disk) repair() error {
	if err := d.unmount(); err != nil {
		return err
	}
	// The mount namespace of any rebooted host keeps the failed file system in use until its mount point is removed.
	if err := errors.Join(os.Remove(d.at), os.Mkdir(d.at, 0o700)); err != nil {
		return err
	}
	// Exit code 1: errors were corrected.
	err := run("e2fsck", "-p", "-f", d.image)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 {
		err = nil
	}
	return errors.Join(err, d.mount())
}

// close unmounts the disk. The image is removed with the fleet's directory.
func (d *disk) close() error {
	switch {
	case d == nil:
		return nil
	case d.device == nil:
		return d.unmount()
	}
	d.liftLimits()
	return errors.Join(d.unmount(), d.device.Close())
}

// removeLeftDisks unmounts the disks of fleets whose process has died.
func removeLeftDisks() error {
	taken, err := filepath.Glob("/sys/block/loop*/loop/backing_file")
	if err != nil {
		return err
	}
	for _, file := range taken {
		raw, err := os.ReadFile(file)
		if err != nil {
			continue // it was removed in the meantime
		}
		image := filepath.Base(strings.TrimSuffix(strings.TrimSpace(string(raw)), " (deleted)"))
		if !isLeftover(image, diskPrefix) {
			continue
		}
		device := "/dev/" + filepath.Base(filepath.Dir(filepath.Dir(file)))
		for _, at := range mountsOf(device) {
			if err := (&disk{at: at}).unmount(); err != nil {
				return fmt.Errorf("clean up after a dead fleet: %w", err)
			}
		}
	}
	return nil
}

// mountsOf returns a device's mount points.
func mountsOf(device string) []string {
	raw, _ := os.ReadFile("/proc/self/mounts")
	var list []string
	for line := range strings.Lines(string(raw)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == device {
			list = append(list, f[1])
		}
	}
	return list
}
