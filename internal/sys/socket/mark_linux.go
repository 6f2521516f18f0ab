package socket

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// mark marks a socket before it connects. A process without the privilege to do so cannot install a fence either,
// so it needs no mark.
func mark(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_MARK, Mark)
	})
}
