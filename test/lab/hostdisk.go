package lab

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// dataDir returns the parent of the data directory, which is a separate disk if the fleet has them.
func (h *Host) dataDir() string { return filepath.Join(h.dir, "pg") }

// walDir returns the mount point of the WAL disk.
func (h *Host) walDir() string { return filepath.Join(h.dir, "wal") }

func (h *Host) stateDir() string {
	if h.fleet.opts.StateOnDisk {
		return filepath.Join(h.dataDir(), "state")
	}
	return h.Path(StateDir)
}

// hasStateDiskFailed reports whether the lab keeps the agent from saving its files, or did so until a moment ago. An
// agent that cannot save them exits.
func (h *Host) hasStateDiskFailed() bool {
	const exitDelay = 5 * time.Second
	holdsState := h.fleet.opts.StateOnDisk || h.Made.OwnDisk == StateDir || h.Made.OwnDisk == RunDir
	return holdsState && h.disk != nil && time.Now().Add(-exitDelay).UnixNano() < h.disk.failedUntil.Load()
}

// failDisk injects a fault into the host's disk.
func (h *Host) failDisk(inject func(*disk) error) error {
	if h.disk == nil {
		return errNoDisk
	}
	h.disk.failedUntil.Store(math.MaxInt64)
	return inject(h.disk)
}

// addDisks mounts the host's disks. It must run before any file is created there.
func (h *Host) addDisks() error {
	opts := h.fleet.opts
	var err error
	if h.system, err = h.fleet.newMachineDisk(h.dir); err != nil {
		return err
	}
	if opts.RunInMemory {
		dir := h.Path(RunDir)
		if err := errors.Join(os.MkdirAll(dir, 0o700), mountTmpfs(dir)); err != nil {
			return fmt.Errorf("mount a tmpfs on %s: %w", dir, err)
		}
	}
	if opts.EmulatedDisks {
		h.disk, err = h.fleet.newEmulatedDisk(h.Name+"-data", h.dataDir())
		return err
	}
	if opts.DiskMB == 0 && opts.WalMB == 0 {
		return nil
	}
	if h.space == nil {
		return errors.New("disks of hosts need namespaces")
	}
	if opts.DiskMB > 0 {
		if h.disk, err = newDisk(h.fleet.dir, h.Name+"-data", h.dataDir(), opts.DiskMB); err != nil {
			return err
		}
	}
	if opts.WalMB > 0 {
		h.wal, err = newDisk(h.fleet.dir, h.Name+"-wal", h.walDir(), opts.WalMB)
	}
	return err
}

func (h *Host) closeDisks() error {
	if h.fleet.opts.RunInMemory {
		_ = syscall.Unmount(h.Path(RunDir), unmountLazily) // Retire may have done so
	}
	return errors.Join(h.disk.close(), h.wal.close(), h.system.detach())
}

// FillDisk keeps the data disk full until FreeDisk. Writes to existing WAL segments still succeed. It needs
// Options.DiskMB.
func (h *Host) FillDisk() error { return h.failDisk((*disk).startFilling) }

// FreeDisk undoes FillDisk.
func (h *Host) FreeDisk() error {
	if h.disk == nil {
		return errNoDisk
	}
	h.disk.stopFilling()
	h.disk.failedUntil.Store(time.Now().UnixNano())
	return nil
}

var errNoDisk = errors.New("the host's database has no disk of its own: start the fleet with Options.DiskMB")

// DiskReadOnly makes the host's disk read-only while it is in use, as it does when it finds a fault there. It needs
// Options.DiskMB.
func (h *Host) DiskReadOnly() error { return h.failDisk((*disk).injectError) }

// DiskUnreadable makes every read and write on the host's disk fail with an I/O error, for root too.
func (h *Host) DiskUnreadable() error { return h.failDisk((*disk).shutDown) }

// DiskWritable repairs a read-only disk: it kills its users, then unmounts, checks and remounts it. The rest of
// the host is frozen meanwhile, because an agent that finds no database might start a clone. A host that has
// rebooted must be off.
func (h *Host) DiskWritable() error {
	if h.disk == nil {
		return errNoDisk
	}
	held := false
	if h.supervisor != nil {
		h.supervisor.updateState(func(s *supervisor) { held, s.held = s.held, true })
	}
	freezeAll(h.space.listPIDs)
	err := h.disk.repair()
	h.disk.failedUntil.Store(time.Now().UnixNano())
	signalAll(h.space.listPIDs(), syscall.SIGCONT)
	if h.supervisor != nil {
		h.supervisor.updateState(func(s *supervisor) { s.held = held })
	}
	if err != nil {
		return fmt.Errorf("repair the disk of %s: %w", h.Name, err)
	}
	return nil
}

// FillWal keeps the WAL disk full until FreeWal. It needs Options.WalMB and a database initialized on this host;
// a clone keeps its WAL in the data directory.
func (h *Host) FillWal() error {
	if h.wal == nil {
		return errors.New("the host has no WAL disk: start the fleet with Options.WalMB")
	}
	where, err := filepath.EvalSymlinks(filepath.Join(h.dataDir(), "data", "pg_wal"))
	if err != nil {
		return fmt.Errorf("locate the WAL of %s: %w", h.Name, err)
	}
	if filepath.Dir(where) != h.walDir() {
		return fmt.Errorf("the WAL of %s is not on the WAL disk: its database is a clone", h.Name)
	}
	return h.wal.startFilling()
}

// FreeWal undoes FillWal.
func (h *Host) FreeWal() error {
	if h.wal != nil {
		h.wal.stopFilling()
	}
	return nil
}
