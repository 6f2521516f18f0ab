package state

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// RetiredFile records, across reboots, that an instance has left a pair and must not run as a standby.
type RetiredFile struct{ Path string }

// Retired returns an instance's file.
func (m Store) Retired(instance string) RetiredFile {
	return RetiredFile{Path: filepath.Join(m.stateDir, instance+agentfile.Retired)}
}

// Write creates the file. Its text is for the operator.
func (f RetiredFile) Write(pair string) error {
	text := "This instance has left pair " + pair + ". While this file exists and the instance is in no " +
		"pair,\nwitness-agent stops it whenever it runs as a standby, because clients would read stale data.\n"
	if err := filesys.Replace(f.Path, []byte(text), true); err != nil {
		return fmt.Errorf("record that the instance has left its pair: %w", err)
	}
	return nil
}

// Exists reports whether the file exists. An administrator may delete it at any time.
func (f RetiredFile) Exists() bool {
	_, err := os.Stat(f.Path)
	return err == nil
}

// Remove deletes the file, if there is one.
func (f RetiredFile) Remove() error { return filesys.Remove(f.Path) }
