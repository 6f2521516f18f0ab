package identity_test

import (
	"net"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// BenchmarkHandshake measures a new connection's cost for both sides together. After a restart of the whole
// witness, all agents reconnect at once.
func BenchmarkHandshake(b *testing.B) {
	house := identitytest.New(b, "house")
	node, host := house.Keeper(identity.Node, "n1"), house.Keeper(identity.Host, "db1")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			raw, err := l.Accept()
			if err != nil {
				return
			}
			if c, _, err := node.Server(raw, 5*time.Second, identity.Only(identity.Host)); err == nil {
				_, _ = c.Write([]byte{1})
				_ = c.Close()
			}
		}
	}()
	for b.Loop() {
		raw, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			b.Fatal(err)
		}
		c, err := host.Client(raw, 5*time.Second, identity.Only(identity.Node))
		if err != nil {
			b.Fatal(err)
		}
		if _, err := c.Read(make([]byte, 1)); err != nil {
			b.Fatal(err)
		}
		_ = c.Close()
	}
}
