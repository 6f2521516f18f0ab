//go:build !linux

package priority

// Raise has no effect on this system.
func Raise() {}
