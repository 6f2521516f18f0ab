package lab

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/witnessd/witnessd/test/blockdev"
)

// emulatedDiskMB is the size of a sparse image. It has room for the WAL of many bulk loads.
const emulatedDiskMB = 30_000

// buildDiskServer compiles the server of emulated disks, if the fleet has them. It is no part of [Options.Programs].
func (f *Fleet) buildDiskServer(ctx context.Context) error {
	if !f.opts.EmulatedDisks {
		return nil
	}
	if !f.opts.Namespaces || f.opts.MachineDisks || f.opts.DiskMB+f.opts.WalMB > 0 {
		return errors.New("Options.EmulatedDisks requires Namespaces, and excludes other disks")
	}
	dir, err := fillOnce("blockdev", filepath.Join(f.dir, "blockdev"), func(dir string) error {
		return Build(ctx, dir, blockdev.ServerPackage)
	})
	f.diskServer = filepath.Join(dir, "server")
	return err
}

// newEmulatedDisk creates a file system on a healthy emulated device, and mounts it.
func (f *Fleet) newEmulatedDisk(name, at string) (*disk, error) {
	// Without the option, the kernel would zero the inode tables in the background of the test.
	d, err := formatDisk(f.dir, name, at, emulatedDiskMB, "nodiscard,assume_storage_prezeroed=1")
	if err != nil {
		return nil, err
	}
	if d.device, err = blockdev.Attach(f.diskServer, d.image); err != nil {
		return nil, err
	}
	// With noatime, reading the server's log does not wait for a hung disk. The device is released once it is unmounted.
	err = errors.Join(run("mount", "-o", "noatime,errors=remount-ro", d.device.Path, at),
		run("losetup", "-d", d.device.Path))
	if err == nil {
		_, err = d.device.SetSpeed(blockdev.Healthy())
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("mount disk %s: %w", name, err), d.close())
	}
	return d, nil
}

// liftLimits lets all requests of an emulated disk complete, because a process that waits for one cannot be killed.
func (d *disk) liftLimits() (restore func()) {
	if d == nil || d.device == nil {
		return func() {}
	}
	previous, _ := d.device.SetSpeed(blockdev.Speed{}) // without its server, no request waits
	return func() { _, _ = d.device.SetSpeed(previous) }
}

// SetDiskSpeed changes the speed of the disk under the database. It needs [Options.EmulatedDisks].
func (h *Host) SetDiskSpeed(s blockdev.Speed) error {
	if h.disk == nil || h.disk.device == nil {
		return errors.New("the host's disk is not emulated: start the fleet with Options.EmulatedDisks")
	}
	_, err := h.disk.device.SetSpeed(s)
	return err
}
