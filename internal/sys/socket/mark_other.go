//go:build !linux

package socket

import "syscall"

// mark is a no-op, because the kernel fence exists only on Linux.
func mark(_, _ string, _ syscall.RawConn) error { return nil }
