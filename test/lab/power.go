package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// machineDiskBytes is the size of a sparse image.
const machineDiskBytes = 16 << 30

// Requests and flags of ioctl, which ext4 and XFS share.
const (
	ioctlFreeze   = 0xc0045877 // FIFREEZE
	ioctlThaw     = 0xc0045878 // FITHAW
	ioctlShutdown = 0x8004587d // FS_IOC_SHUTDOWN

	shutdownFlushJournal = 1
	shutdownFlushNothing = 2
)

var errNoMachineDisk = errors.New("the machine has no disk of its own: start the fleet with Options.MachineDisks")

// machineDisk holds the whole directory of a host or a node. It is XFS, because ext4 hides a missing sync before a
// rename. Except for snapshots, a nil machineDisk does nothing.
type machineDisk struct{ disk }

// newMachineDisk mounts a disk on dir, if the options ask for one. The log stays outside, so that it is complete.
func (f *Fleet) newMachineDisk(dir string) (*machineDisk, error) {
	switch o := f.opts; {
	case !o.MachineDisks:
		return nil, nil
	case !o.Namespaces || o.Clocks || o.RunInMemory || o.DiskMB+o.WalMB > 0:
		return nil, errors.New("Options.MachineDisks requires Namespaces, and excludes Clocks, RunInMemory and other disks")
	}
	image := filepath.Join(f.dir, fmt.Sprintf("%s%d-%s.img", diskPrefix, os.Getpid(), filepath.Base(dir)))
	d := &machineDisk{disk{image: image, at: dir}}
	err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, machineDiskBytes), run("mkfs.xfs", "-q", image))
	if err != nil {
		return nil, fmt.Errorf("create the disk for %s (make tools installs mkfs.xfs): %w", dir, err)
	}
	if err := d.attach(); err != nil {
		return nil, err
	}
	return d, os.Symlink(dir+".log", filepath.Join(dir, "log"))
}

// attach mounts the image through a new loop device. `mount -o loop` could reuse one whose file system was shut down.
func (d *machineDisk) attach() error {
	out, err := exec.Command("losetup", "--find", "--show", d.image).CombinedOutput()
	device := strings.TrimSpace(string(out))
	if err != nil {
		return fmt.Errorf("losetup: %w: %s", err, device)
	}
	// The device is released once it is unmounted.
	return errors.Join(os.MkdirAll(d.at, 0o755), run("mount", "-o", "nouuid", device, d.at), run("losetup", "-d", device))
}

// detach unmounts the disk. Removing the mount point also unmounts it in the mount namespaces of rebooted hosts.
func (d *machineDisk) detach() error {
	if d == nil {
		return nil
	}
	if _, err := os.Lstat(d.at); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return errors.Join(d.unmount(), os.Remove(d.at))
}

// sync makes durable what the test has written in the administrator's place.
func (d *machineDisk) sync() error {
	if d == nil {
		return nil
	}
	return d.withRoot(syncFileSystem)
}

// cutPower drops all that was not synced, calls kill, and mounts what is left.
func (d *machineDisk) cutPower(machine *namespace, kill func() error) error {
	if d == nil {
		return kill()
	}
	freezeAll(machine.listPIDs) // so that no process sees an I/O error, or flushes a file by closing it
	err := d.withRoot(func(fd int) error { return unix.IoctlSetPointerInt(fd, ioctlShutdown, shutdownFlushNothing) })
	return errors.Join(err, kill(), d.detach(), d.attach())
}

func (d *machineDisk) snapshot() error {
	if d == nil {
		return errNoMachineDisk
	}
	return d.withRoot(func(fd int) error {
		if err := unix.IoctlSetInt(fd, ioctlFreeze, 0); err != nil {
			return fmt.Errorf("freeze %s: %w", d.at, err)
		}
		return errors.Join(run("cp", "--sparse=always", d.image, d.image+".snapshot"), unix.IoctlSetInt(fd, ioctlThaw, 0))
	})
}

func (d *machineDisk) revert() error {
	if d == nil {
		return errNoMachineDisk
	}
	return errors.Join(d.detach(), os.Rename(d.image+".snapshot", d.image), d.attach())
}

// withRoot calls do with a descriptor that is proven to be on the disk's image. If the mount were missing, a shutdown
// or a freeze by path would hit the real machine's file system.
func (d *disk) withRoot(do func(fd int) error) error {
	root, err := os.Open(d.at)
	if err != nil {
		return err
	}
	defer root.Close()
	var stat unix.Stat_t
	if err := unix.Fstat(int(root.Fd()), &stat); err != nil {
		return err
	}
	image, err := os.ReadFile(blockDeviceDir(stat.Dev) + "/loop/backing_file")
	if err != nil || filepath.Base(strings.TrimSpace(string(image))) != filepath.Base(d.image) {
		return fmt.Errorf("%s is not mounted on %s", d.image, d.at)
	}
	return do(int(root.Fd()))
}

// Snapshot saves the host's disk, whose writes wait meanwhile. It needs [Options.MachineDisks].
func (h *Host) Snapshot() error { return h.system.snapshot() }

// Revert takes the disk of a host without power back to its snapshot, and uses the snapshot up.
func (h *Host) Revert() error {
	if !h.poweredOff {
		return fmt.Errorf("revert %s: it is running", h.Name)
	}
	h.fleet.ExpectExit(h.Name, "this machine was reverted to a snapshot")
	return h.system.revert()
}

// CutPower takes the power from hosts and nodes at one instant. Start boots each of them again. It needs
// [Options.Namespaces].
func CutPower(hosts []*Host, nodes []*Node) error {
	for _, n := range nodes {
		n.Freeze()
	}
	var all sync.WaitGroup
	for _, h := range hosts {
		all.Go(h.Freeze)
	}
	all.Wait()
	errs := make([]error, len(hosts)+len(nodes))
	for i, h := range hosts {
		all.Go(func() { h.Kill(); errs[i] = h.cutErr })
	}
	for i, n := range nodes {
		all.Go(func() { errs[len(hosts)+i] = n.system.cutPower(n.space, func() error { n.Kill(); return nil }) })
	}
	all.Wait()
	return errors.Join(errs...)
}
