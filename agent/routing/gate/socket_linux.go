package gate

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// awaitDisconnect returns true when the peer closes the connection, or false at the read deadline. It reads
// nothing, because the client's first bytes are for the database.
func awaitDisconnect(c net.Conn) bool {
	s, ok := c.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return false
	}
	err = raw.Read(func(fd uintptr) bool {
		poll := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		n, err := unix.Poll(poll, 0)
		return err == nil && n > 0 // RDHUP, HUP or ERR
	})
	return err == nil
}

// partnerAckTimeout is how long data sent to the partner may stay unacknowledged. Its host may be down, and the
// route changes only once a new primary is known.
const partnerAckTimeout = 10 * time.Second

func tunePartner(c net.Conn) {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(partnerAckTimeout.Milliseconds()))
	})
}

// takeOver duplicates a connection's descriptor and closes the connection, which removes the socket from the
// runtime's poller. On failure it returns -1 and leaves the connection unchanged.
func takeOver(c net.Conn) int {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return -1
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return -1
	}
	own := -1
	err = raw.Control(func(fd uintptr) {
		if n, err := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0); err == nil {
			own = n
		}
	})
	if err != nil {
		return -1
	}
	return own
}

// resetSocket closes a socket with a TCP reset.
func resetSocket(fd int) {
	_ = unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	_ = unix.Close(fd)
}
