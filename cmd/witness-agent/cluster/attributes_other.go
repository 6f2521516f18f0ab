//go:build !linux

package cluster

import "os"

// copyAttributes copies only the mode.
func copyAttributes(from string, to *os.File) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	return to.Chmod(info.Mode())
}
