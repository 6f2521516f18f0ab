//go:build !linux

package dial

import "syscall"

// mark is a no-op, because the kernel fence exists only on Linux.
func mark(_, _ string, _ syscall.RawConn) error { return nil }
