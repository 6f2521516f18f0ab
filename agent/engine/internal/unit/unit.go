// Package unit lets a unit of systemd start nothing while its database is a pair's.
package unit

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Dir is where an administrator's units, and what is added to others, lie.
const Dir = "/etc/systemd/system"

// Condition keeps a unit from starting a server: it is added to the unit, and holds while a file is there. When the
// pair is removed that file goes, and the unit starts the server as before.
type Condition struct {
	Dir     string // where units lie
	Unit    string
	Data    string // a file that every database of the instance has
	Managed string // the file that is there while the database is a pair's
}

// File is the file that adds the condition, and what is in it.
func (c Condition) File() (name, text string) {
	return filepath.Join(c.Dir, c.Unit+".d", "witness-agent.conf"),
		"# Written by witness-agent, which starts this server while it is a pair's.\n[Unit]\nConditionPathExists=" + c.Data +
			"\nConditionPathExists=!" + c.Managed + "\n"
}

// Lacking says whether the unit is started at boot without the condition.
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

// Add adds the condition. systemd takes it with its next daemon-reload.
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
