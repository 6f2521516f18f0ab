package state

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/internal/safefile"
)

// A boot lasts as long as the host's processes, its fence and the origin of its clock. Marks, flags and the incarnation
// are valid for one boot. On a machine that is one run of the kernel. A container loses its processes or its fence at
// every restart, although it may keep both the kernel's boot ID and its run directory; see identifyBoot.
//
// Code that asks whether the page cache has survived needs the kernel's boot ID instead.

// currentBoot identifies this boot, or returns "" if it is unknown.
func currentBoot() string {
	boot, _ := identifyBoot() // CheckBoot reports the error.
	return boot
}

// CheckBoot returns why this boot cannot be identified and what to do, or nil. While it cannot, every start of the
// agent counts as a reboot.
func CheckBoot() error {
	_, err := identifyBoot()
	return err
}

// sameBoot reports whether a file's boot is known to be the current one.
func sameBoot(stored, current string) bool { return current != "" && stored == current }

// bootNamePath returns the file that holds the first boot of this release, and that boot's name. It is in the state
// directory, because an empty run directory would make every boot the first.
func (m Store) bootNamePath() string { return filepath.Join(m.stateDir, agentfile.Boot) }

// nameBoot returns the name of the current boot in files and in the incarnation.
//
// Agents up to 0.4.0 name every boot after the kernel's boot ID. The first boot of this release keeps that name until
// it ends, because an upgrade would otherwise look like a copy of the host and stop its database. Such an agent leaves
// no file on a mirror, so only the files of an earlier boot can show that the name is taken.
func (m Store) nameBoot() string {
	kernel := clock.BootID()
	if m.current == "" || m.current == kernel {
		return m.current
	}
	raw, err := safefile.Read(m.bootNamePath())
	isFirst := errors.Is(err, fs.ErrNotExist) && !m.belongsToEarlierBoot(kernel)
	if isFirst || string(raw) == m.current+" "+kernel {
		return kernel
	}
	return m.current
}

// belongsToEarlierBoot reports whether the run directory has files with that name of a boot, none of which was written
// during the current boot.
func (m Store) belongsToEarlierBoot(name string) bool {
	entries, _ := os.ReadDir(m.runDir)
	found := false
	for _, entry := range entries {
		if !entry.Type().IsRegular() {
			continue
		}
		if raw, _ := safefile.Read(filepath.Join(m.runDir, entry.Name())); !bytes.Contains(raw, []byte(name)) {
			continue
		}
		if info, err := entry.Info(); err == nil && bootIsOlderThan(clock.Since(info.ModTime())) {
			return false
		}
		found = true
	}
	return found
}
