package gate

import (
	"io"
	"net"
	"testing"
	"time"
)

// BenchmarkCarry compares the gate with a direct connection, for round trips of small messages and for a
// bidirectional stream.
//
//	go test ./agent/routing/gate -run NONE -bench Carry
func BenchmarkCarry(b *testing.B) {
	echo, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	defer echo.Close()
	go func() {
		for {
			c, err := echo.Accept()
			if err != nil {
				return
			}
			go func() {
				_, _ = io.Copy(c, c)
				_ = c.Close()
			}()
		}
	}()
	clock := clockFrom(time.Now())
	g := New(Options{Clock: clock, Database: echo.Addr().String(), Wait: waitTimeout, Dial: dialAsGate(false)})
	gateListener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	go func() { _ = g.Serve(b.Context(), gateListener) }()
	g.Route(Route{Local: true, Until: clock().Add(time.Hour), PartnerHosts: loopbackAddrs()})
	for _, size := range []struct {
		name  string
		bytes int
	}{{"message", 100}, {"stream", 4 << 20}} {
		for _, target := range []struct{ name, address string }{{"direct", echo.Addr().String()}, {"gate", gateListener.Addr().String()}} {
			b.Run(size.name+"/"+target.name, func(b *testing.B) { thereAndBack(b, target.address, size.bytes) })
		}
	}
}

func thereAndBack(b *testing.B, address string, size int) {
	b.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	out, in := make([]byte, size), make([]byte, size)
	b.SetBytes(int64(size))
	for b.Loop() {
		sent := make(chan error, 1)
		go func() {
			_, err := c.Write(out)
			sent <- err
		}()
		if _, err := io.ReadFull(c, in); err != nil {
			b.Fatal(err)
		}
		if err := <-sent; err != nil {
			b.Fatal(err)
		}
	}
}
