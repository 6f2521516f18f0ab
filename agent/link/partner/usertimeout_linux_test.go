package partner

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/link/transport"
)

func TestAcceptedConnectionsHaveAUserTimeout(t *testing.T) {
	bare, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l, _ := (&Partners{}).wrapListener(bare)
	defer l.Close()
	caller, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer caller.Close()
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	file, err := accepted.(*net.TCPConn).File()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	got, err := unix.GetsockoptInt(int(file.Fd()), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
	if err != nil || int64(got) != transport.KeepaliveTimeout.Milliseconds() {
		t.Errorf("TCP_USER_TIMEOUT is %d ms, %v", got, err)
	}
}
