package systemd

import (
	"fmt"
	"strings"

	"golang.org/x/sys/unix"
)

// socket is systemd's notification socket.
type socket struct {
	fd int
	to *unix.SockaddrUnix
}

func openSocket(address string) (socket, error) {
	if !strings.HasPrefix(address, "/") && !strings.HasPrefix(address, "@") {
		return socket{}, fmt.Errorf("NOTIFY_SOCKET is %q, which is not a Unix socket", address)
	}
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return socket{}, fmt.Errorf("open a socket for %s: %w", address, err)
	}
	return socket{fd: fd, to: &unix.SockaddrUnix{Name: address}}, nil // "@..." is in the abstract name space
}

func (s socket) send(message string) error {
	if err := unix.Sendto(s.fd, []byte(message), unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL, s.to); err != nil {
		return fmt.Errorf("send to %s: %w", s.to.Name, err)
	}
	return nil
}
