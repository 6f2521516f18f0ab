//go:build unix

package witnessd

import "golang.org/x/sys/unix"

// diskFree returns the bytes available in a directory, or zero if unknown.
func diskFree(dir string) uint64 {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return 0
	}
	return uint64(s.Bavail) * uint64(s.Bsize) //nolint:unconvert // their types differ between systems
}
