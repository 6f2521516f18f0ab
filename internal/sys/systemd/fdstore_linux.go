package systemd

import (
	"fmt"
	"os"
	"strconv"

	"github.com/coreos/go-systemd/v22/activation"
	"golang.org/x/sys/unix"
)

// OpenStore takes over the files that systemd has passed to this process. Call it before starting a child process,
// which would inherit them, and before NOTIFY_SOCKET is removed from the environment.
func OpenStore() *Store {
	s := &Store{inherited: map[string]*os.File{}}
	s.capacity, _ = strconv.Atoi(os.Getenv("FDSTORE"))
	if s.capacity > 0 {
		s.socket = os.Getenv("NOTIFY_SOCKET")
		_ = os.Unsetenv("FDSTORE") // cannot fail on Linux
	}
	for _, file := range activation.Files(true) {
		s.inherited[file.Name()] = file
	}
	return s
}

func (s *Store) notify(message string, fds ...int) error {
	if s.socket == "" {
		return ErrNoStore
	}
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open a socket for %s: %w", s.socket, err)
	}
	defer func() { _ = unix.Close(fd) }()
	var rights []byte
	if len(fds) > 0 {
		rights = unix.UnixRights(fds...)
	}
	to := &unix.SockaddrUnix{Name: s.socket}
	if err := unix.Sendmsg(fd, []byte(message), rights, to, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL); err != nil {
		return fmt.Errorf("send to %s: %w", s.socket, err)
	}
	return nil
}

// shutDownSocket frees a listener's port at once, although systemd may not have closed its copy yet.
func shutDownSocket(file *os.File) { _ = unix.Shutdown(int(file.Fd()), unix.SHUT_RDWR) }
