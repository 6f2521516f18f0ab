package partner

import (
	"net"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/link/transport"
)

// withUserTimeout sets TCP_USER_TIMEOUT on the connections of a listener. gRPC sets it only on a bare *net.TCPConn, and
// admission control wraps ours.
func withUserTimeout(l net.Listener) net.Listener { return userTimeoutListener{l} }

type userTimeoutListener struct{ net.Listener }

// Accept ignores a failure to set the option: keepalive pings still end a dead connection, only later.
func (l userTimeoutListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if tcp, ok := conn.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) {
				_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT,
					int(transport.KeepaliveTimeout.Milliseconds()))
			})
		}
	}
	return conn, err
}
