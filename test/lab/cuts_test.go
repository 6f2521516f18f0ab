//go:build linux

package lab

import (
	"net"
	"testing"
	"time"
)

// trio is three machines, the first of which runs an echo server.
type trio struct {
	t       *testing.T
	a, b, c *namespace
	at      string // address of the echo server on a
	loop    string
}

func trioOf(t *testing.T, lines bool) *trio {
	t.Helper()
	_, at := newWiredNetwork(t, lines, "a", "b", "c")
	port := startEcho(t, at["a"])
	return &trio{t: t, a: at["a"], b: at["b"], c: at["c"], at: net.JoinHostPort(at["a"].address.String(), port),
		loop: net.JoinHostPort("127.0.0.1", port)}
}

func (l *trio) must(err error) {
	l.t.Helper()
	must(l.t, err)
}

func (l *trio) expectReach(when string, from *namespace, address string, reached bool) {
	l.t.Helper()
	name := "the machine's own network"
	if from != nil {
		name = from.name
	}
	got := tryConnect(l.t, from, address)
	// A busy machine may be slow to connect. Retrying is safe: a cut link stays cut.
	for end := time.Now().Add(10 * time.Second); reached && got != "" && time.Now().Before(end); {
		got = tryConnect(l.t, from, address)
	}
	if (got == "") != reached {
		l.t.Errorf("%s: from %s to %s: %q, want reached %v", when, name, address, got, reached)
	}
}

// expectAll checks the connectivity from b and c.
func (l *trio) expectAll(when string, fromB, fromC bool) {
	l.t.Helper()
	l.expectReach(when, l.b, l.at, fromB)
	l.expectReach(when, l.c, l.at, fromC)
	// Link faults do not affect local connections.
	l.expectReach(when, l.a, l.at, true)
	l.expectReach(when, l.a, l.loop, true)
}

func TestCablesAndCuts(t *testing.T) {
	for name, lines := range map[string]bool{"the kernel's cables": false, "lines": true} {
		t.Run(name, func(t *testing.T) {
			l := trioOf(t, lines)
			a, b := l.a, l.b
			l.expectAll("wired", true, true)
			l.must(a.dropTraffic(b))
			l.expectAll("what a sends to b is lost", false, true)
			l.must(a.restoreTraffic(b))
			l.expectAll("repaired", true, true)
			l.must(a.setLinkDown())
			l.expectAll("unplugged", false, false)
			l.must(a.setLinkUp())
			l.expectAll("plugged", true, true)
			l.must(a.detachPort())
			l.expectAll("the switch drops everything", false, false)
			l.must(a.attachPort())
			l.expectAll("the switch forwards", true, true)
			l.must(a.powerOff())
			l.expectReach("power off", b, l.at, false)
			l.expectReach("the machine's own network", nil, l.at, false)
			l.must(a.powerOn())
			l.at = net.JoinHostPort(a.address.String(), startEcho(t, a))
			l.expectReach("power on", b, l.at, true)
		})
	}
}

// A one-way cut does not affect the other direction.
func TestOneWayLoss(t *testing.T) {
	l := trioOf(t, false)
	a, b := l.a, l.b
	// Report which side receives the other's datagram.
	received := func(from, by *namespace) bool {
		t.Helper()
		var ear net.PacketConn
		var mouth net.Conn
		l.must(by.runInside(func() error {
			var err error
			ear, err = net.ListenPacket("udp4", "0.0.0.0:0")
			return err
		}))
		defer ear.Close()
		_, port, _ := net.SplitHostPort(ear.LocalAddr().String())
		l.must(from.runInside(func() error {
			var err error
			mouth, err = net.Dial("udp4", net.JoinHostPort(by.address.String(), port))
			return err
		}))
		defer mouth.Close()
		if _, err := mouth.Write([]byte("x")); err != nil {
			t.Errorf("a dropped packet must not cause an error: %v", err)
		}
		_ = ear.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
		_, _, err := ear.ReadFrom(make([]byte, 1))
		return err == nil
	}
	both := func(when string, fromA, fromB bool) {
		t.Helper()
		if gotA, gotB := received(a, b), received(b, a); gotA != fromA || gotB != fromB {
			t.Errorf("%s: received from a %v, from b %v; want %v and %v", when, gotA, gotB, fromA, fromB)
		}
	}
	both("wired", true, true)
	l.must(a.dropTraffic(b))
	both("what a sends to b is lost", false, true)
	if got := tryConnect(t, l.c, l.at); got != "" {
		t.Errorf("c to a: %s", got)
	}
	l.must(a.restoreTraffic(b))
	l.must(b.dropTraffic(a))
	both("what b sends to a is lost", true, false)
	l.must(b.restoreTraffic(a))
	both("repaired", true, true)
}
