package filesys

import (
	"fmt"
	"os"
)

// Lock takes an exclusive lock without waiting. Closing the file or exiting releases it.
func Lock(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		// On a file system that has turned read-only the agent must still start, to report that.
		if existing, failed := os.Open(path); failed == nil {
			f = existing
			err = nil
		}
	}
	if err != nil {
		return nil, fmt.Errorf("open lock: %w", err)
	}
	if err := tryLock(f); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("%s is used by another agent (stop it, or give this one a state_dir of its own): %w",
			path, err)
	}
	return f, nil
}

// IsLocked reports whether Lock would fail.
func IsLocked(path string) bool {
	f, err := Lock(path)
	if err == nil {
		_ = f.Close()
	}
	return err != nil
}
