package sqlserver

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// SaveState writes an engine's state as JSON, atomically and durably. It does nothing if path is "".
func SaveState(path string, state any) error {
	if path == "" {
		return nil
	}
	raw, err := json.MarshalIndent(state, "", "  ")
	if err != nil {
		return fmt.Errorf("write state file: %w", err)
	}
	if err := filesys.Replace(path, append(raw, '\n'), true); err != nil {
		return fmt.Errorf("write state file: %w", err)
	}
	return nil
}

// LoadState reads a state file; false if there is none.
func LoadState(path string, state any) (bool, error) {
	if path == "" {
		return false, nil
	}
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read state file: %w", err)
	}
	if err := json.Unmarshal(raw, state); err != nil {
		return false, fmt.Errorf("read state file %s: %w; the file is corrupt: restore it, or remove it and let the "+
			"agent rebuild it", path, err)
	}
	return true, nil
}

// ForgetState removes a state file.
func ForgetState(path string) error {
	if path == "" {
		return nil
	}
	if err := filesys.Remove(path); err != nil {
		return fmt.Errorf("remove state file: %w", err)
	}
	return filesys.SyncDir(filepath.Dir(path))
}
