package systemd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// This file keeps a systemd unit from starting a database that belongs to a pair.

// OverrideDir holds the administrator's units and drop-ins.
const OverrideDir = "/etc/systemd/system"

// Condition is a drop-in that keeps a unit from starting its server while a marker file exists. Removing the pair
// deletes the marker, and the unit works as before.
type Condition struct {
	Dir     string // the unit directory
	Unit    string
	Data    string // a file that every database of the instance has
	Managed string // the marker, which exists while the database is in a pair
}

// File returns the path and content of the drop-in.
func (c Condition) File() (name, text string) {
	return filepath.Join(c.Dir, c.Unit+".d", "witness-agent.conf"),
		"# Written by witness-agent, which starts this server while it is a pair's.\n[Unit]\nConditionPathExists=" + c.Data +
			"\nConditionPathExists=!" + c.Managed + "\n"
}

// Lacking reports whether the unit starts at boot without the condition.
func (c Condition) Lacking() bool {
	name, _ := c.File()
	_, err := os.Lstat(name)
	return Enabled(c.Dir, c.Unit) && err != nil
}

// Enabled reports whether a target in dir wants the unit, so that systemd starts it at boot.
func Enabled(dir, name string) bool {
	wanted, _ := filepath.Glob(filepath.Join(dir, "*.wants", name))
	return len(wanted) > 0
}

// Add writes the drop-in. It takes effect at the next daemon-reload.
func (c Condition) Add() error {
	name, text := c.File()
	if err := os.Mkdir(filepath.Dir(name), 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("add a condition to %s: %w", c.Unit, err)
	}
	//nolint:gosec // systemd and people read it.
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		return fmt.Errorf("add a condition to %s: %w", c.Unit, err)
	}
	return nil
}
