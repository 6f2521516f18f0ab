package state

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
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

// bootNamePath returns the file that holds the first boot of this release in the run directory, and that boot's name.
func (m Store) bootNamePath() string { return filepath.Join(m.runDir, agentfile.Boot) }

// nameBoot returns the name of the current boot in files and in the incarnation.
//
// Agents up to 0.4.0 name every boot after the kernel's boot ID. A boot in which such an agent has run keeps that name
// until it ends, because an upgrade would otherwise fence a serving primary and look like a copy of the host.
func (m Store) nameBoot() string {
	kernel := clock.BootID()
	if m.current == "" || m.current == kernel {
		return m.current
	}
	if raw, err := filesys.Read(m.bootNamePath()); err == nil {
		if string(raw) == m.current+" "+kernel {
			return kernel
		}
		return m.current
	}
	if m.hasFileOfThisBoot(kernel) {
		return kernel
	}
	return m.current
}

// hasFileOfThisBoot reports whether a mark or flag with that name of a boot was written during the current boot.
func (m Store) hasFileOfThisBoot(name string) bool {
	entries, _ := os.ReadDir(m.runDir)
	for _, entry := range entries {
		if !strings.HasSuffix(entry.Name(), agentfile.Mark) && !strings.HasSuffix(entry.Name(), agentfile.Answered) {
			continue
		}
		raw, _ := filesys.Read(filepath.Join(m.runDir, entry.Name()))
		info, err := entry.Info()
		if err == nil && bytes.Contains(raw, []byte(name)) && bootIsOlderThan(clock.Since(info.ModTime())) {
			return true
		}
	}
	return false
}
