package quorum

import (
	"cmp"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// tcpEstablished is the kernel's state of a connection that neither side has closed.
const tcpEstablished = 1

// awaitInput waits for input or for the end of the connection. It fails once the socket is closed on this side.
func (s *socket) awaitInput() error {
	raw, err := s.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Read(func(fd uintptr) bool {
		_, _, err := unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK|unix.MSG_DONTWAIT)
		return !errors.Is(err, unix.EAGAIN)
	})
}

// peekInput returns the start of the input, if there is any, but leaves it in the socket.
func (s *socket) peekInput() (input []byte, err error) {
	err = s.withDescriptor(func(fd int) error {
		buffer := make([]byte, 4096)
		switch n, _, err := unix.Recvfrom(fd, buffer, unix.MSG_PEEK|unix.MSG_DONTWAIT); {
		case errors.Is(err, unix.EAGAIN):
		case err != nil, n == 0:
			return errClosed
		default:
			input = buffer[:n]
		}
		return nil
	})
	return input, err
}

// discardInput removes input that peekInput has returned.
func (s *socket) discardInput(size int) error {
	return s.withDescriptor(func(fd int) error {
		if n, _, err := unix.Recvfrom(fd, make([]byte, size), unix.MSG_DONTWAIT); err != nil || n != size {
			return errClosed
		}
		return nil
	})
}

// writeOutput fails instead of waiting. The socket's buffer holds thousands of messages.
func (s *socket) writeOutput(output []byte) error {
	return s.withDescriptor(func(fd int) error {
		n, err := unix.SendmsgN(fd, output, nil, nil, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL)
		switch {
		case err != nil && !errors.Is(err, unix.EAGAIN):
			return errClosed
		case n != len(output):
			return errors.New("the client does not read its replies")
		}
		return nil
	})
}

// readPosition returns errClosed if either side has ended the connection.
func (s *socket) readPosition() (at position, err error) {
	const attempts = 100
	err = s.withDescriptor(func(fd int) error {
		var stat unix.Stat_t
		statErr := unix.Fstat(fd, &stat)
		for range attempts { // until no packet has arrived between the calls
			before, beforeErr := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
			unread, inErr := unix.IoctlGetUint32(fd, unix.SIOCINQ)
			unacked, outErr := unix.IoctlGetUint32(fd, unix.SIOCOUTQ)
			after, afterErr := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
			switch err := cmp.Or(statErr, beforeErr, inErr, outErr, afterErr); {
			case err != nil:
				return fmt.Errorf("read the socket's byte counts: %w", err)
			case after.State != tcpEstablished:
				return errClosed
			case before.Bytes_received == after.Bytes_received && before.Bytes_acked == after.Bytes_acked:
				at = position{stat.Ino, int64(after.Bytes_received) - int64(unread), int64(after.Bytes_acked) + int64(unacked)}
				return nil
			}
		}
		return errors.New("the socket's byte counts keep changing")
	})
	return at, err
}

func (s *socket) withDescriptor(use func(fd int) error) error {
	raw, err := s.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) { err = use(int(fd)) })
	return cmp.Or(closed, err)
}

func createMemoryFile(name string) (*os.File, error) {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create a file in memory: %w", err)
	}
	return os.NewFile(uintptr(fd), name), nil
}
