//go:build linux

package filesys

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// SameFile reports whether two paths are equal after resolving symbolic links.
func SameFile(a, b string) bool {
	if a == b {
		return true
	}
	one, err := filepath.EvalSymlinks(a)
	if err != nil {
		return false
	}
	other, err := filepath.EvalSymlinks(b)
	return err == nil && one == other
}

// Exists reports whether a path exists, without following a final link.
func Exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}

// IsDir reports whether a path leads to a directory.
func IsDir(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

// EmptyDir reports whether a directory is empty or missing.
func EmptyDir(name string) (bool, error) {
	dir, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("read the data directory: %w", err)
	}
	defer dir.Close()
	_, err = dir.Readdirnames(1)
	if errors.Is(err, io.EOF) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("read the data directory: %w", err)
	}
	return false, nil
}

// Subdirectories returns the entries of dir that are named by the prefix and a number, as PostgreSQL names its own.
func Subdirectories(dir, prefix string) []string {
	entries, _ := os.ReadDir(dir) // The caller checks the access to dir itself.
	var found []string
	for _, entry := range entries {
		if number, ok := strings.CutPrefix(entry.Name(), prefix); ok && strings.Trim(number, "0123456789") == "" {
			found = append(found, filepath.Join(dir, entry.Name()))
		}
	}
	return found
}
