//go:build !linux

package proc

// RaisePriority has no effect on this system.
func RaisePriority() {}
