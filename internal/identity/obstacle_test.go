package identity_test

import (
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// A node rejects a certificate after the host has finished its handshake, and closes the connection. The host
// must get the reason, whether it reads or writes next.
func TestObstacle(t *testing.T) {
	house := identitytest.New(t, "house")
	node := house.Keeper(identity.Node, "n1")
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		for {
			raw, err := listener.Accept()
			if err != nil {
				return
			}
			_, _, _ = node.Server(raw, 5*time.Second, identity.Named(identity.Host, "db1"), identity.HTTP2)
		}
	}()
	read := func(c net.Conn) (int, error) { return c.Read(make([]byte, 1)) }
	write := func(c net.Conn) (int, error) { return c.Write(make([]byte, 1)) }
	itself := func(err error) error { return err }
	for _, c := range []struct {
		what  string
		node  string // that the host expects
		use   func(net.Conn) (int, error)
		judge func(error) error
		want  string
	}{
		{"the host waits", "n1", read, itself, "remote error: tls: bad certificate"},
		{"the host sends", "n1", write, itself, "remote error: tls: bad certificate"},
		{"the host refuses", "n2", nil, itself, "the peer is node n1, not node n2"},
		{"the error is ignored", "n1", read, func(error) error { return nil }, "a later error"},
	} {
		raw, err := net.Dial("tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		var obstacle identity.Obstacle
		who := obstacle.Noting(house.Keeper(identity.Host, "db2").Dialer(identity.Named(identity.Node, c.node)), c.judge)
		conn, _, err := who.ClientHandshake(t.Context(), "", raw)
		for err == nil {
			_, err = c.use(conn)
		}
		obstacle.Note(errors.New("a later error"))
		if got := obstacle.Err().Error(); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", c.what, got, c.want)
		}
		_ = raw.Close()
	}
}
