// Package disk forwards to internal/safefile.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package disk

import (
	"os"

	"github.com/witnessd/witnessd/internal/safefile"
)

// Constants of release 0.2.0.
const (
	HowClosed = safefile.PermissionRemedy
)

// CheckClosed calls [safefile.CheckPrivate].
func CheckClosed(what string, path string) error { return safefile.CheckPrivate(what, path) }

// CheckOwn calls [safefile.CheckPrivateAndOwned].
func CheckOwn(what string, path string) error { return safefile.CheckPrivateAndOwned(what, path) }

// CloseDir calls [safefile.RestrictDir].
func CloseDir(key string, dir string, mend bool) (open []string, err error) {
	return safefile.RestrictDir(key, dir, mend)
}

// Lock calls [safefile.Lock].
func Lock(path string) (*os.File, error) { return safefile.Lock(path) }

// Locked calls [safefile.IsLocked].
func Locked(path string) bool { return safefile.IsLocked(path) }

// MakeDir calls [safefile.MakeDir].
func MakeDir(dir string) error { return safefile.MakeDir(dir) }

// Read calls [safefile.Read].
func Read(path string) ([]byte, error) { return safefile.Read(path) }

// Remove calls [safefile.Remove].
func Remove(path string) error { return safefile.Remove(path) }

// Replace calls [safefile.Replace].
func Replace(path string, content []byte, durable bool) error {
	return safefile.Replace(path, content, durable)
}

// ReplaceIf calls [safefile.ReplaceIf].
func ReplaceIf(may func() error, path string, content []byte, durable bool) error {
	return safefile.ReplaceIf(may, path, content, durable)
}

// SyncDir calls [safefile.SyncDir].
func SyncDir(dir string) error { return safefile.SyncDir(dir) }
