package state

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// UnmanagedFile records that the removal of a pair has handed its primary back as an ordinary database. A missing epoch
// file does not show that: it may be lost, or the instance may have been the mirror. While the epoch file exists, the
// removal can still be canceled.
type UnmanagedFile struct{ path string }

// Unmanaged returns an instance's file.
func (m Store) Unmanaged(instance string) UnmanagedFile {
	return UnmanagedFile{path: filepath.Join(m.stateDir, instance+agentfile.Unmanaged)}
}

// Write creates the file. Its text is for the operator.
func (f UnmanagedFile) Write() error {
	const text = "This instance was the primary when its pair was removed, and is an ordinary database.\n"
	if err := filesys.Replace(f.path, []byte(text), true); err != nil {
		return fmt.Errorf("record that the database was handed back: %w", err)
	}
	return nil
}

// Exists is false if the file is inaccessible.
func (f UnmanagedFile) Exists() bool {
	_, err := os.Stat(f.path)
	return err == nil
}

// Remove deletes the file, if there is one.
func (f UnmanagedFile) Remove() error { return filesys.Remove(f.path) }
