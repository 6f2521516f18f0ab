package vip

import (
	"net"
	"net/netip"
	"strings"
	"testing"
)

// The client never learns the new owner's MAC address, so only a relayed SYN can get an answer.
func TestRelay(t *testing.T) {
	for _, prefix := range []string{virtual4 + "/32", virtual6 + "/128"} {
		t.Run(prefix, func(t *testing.T) {
			l, address := newLab(t), netip.MustParsePrefix(prefix)
			l.runIP("-n " + l.client + " neigh replace " + address.Addr().String() + " dev eth0 lladdr " + l.macOf(l.a))
			var listener net.Listener
			l.runInside(l.b, func() (err error) { listener, err = net.Listen("tcp", ":5432"); return err })
			defer listener.Close()
			var relay func() error
			l.runInside(l.a, func() error {
				p, err := hostNetwork{}.findAddress(address)
				if err == nil {
					relay, err = hostNetwork{}.captureSYNs(p)
				}
				return err
			})
			connected := make(chan error, 1)
			go func() {
				connected <- runInside(l.client, func() error {
					conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", netip.AddrPortFrom(address.Addr(), 5432).String())
					if err == nil {
						t.Cleanup(func() { _ = conn.Close() })
					}
					return err
				})
			}()
			l.eventually("the client has sent its SYN", func() bool {
				return strings.Contains(l.runIP("netns exec "+l.client+" ss -Htn"), "SYN-SENT")
			})
			l.runIP("-n " + l.b + " addr add " + prefix + " dev eth0 nodad")
			l.runInside(l.a, relay)
			l.eventually("the client is connected", func() bool { return len(connected) > 0 })
			if err := <-connected; err != nil {
				t.Fatal(err)
			}
		})
	}
}

func TestTruncatedSYNIsDropped(t *testing.T) {
	for size, want := range map[byte]int{39: 0, 40: 40, 41: 41, 47: 0} {
		ip := make([]byte, 46) // Ethernet's least payload
		ip[0], ip[3] = 0x45, size
		if got := len(completeSYN(ip)); got != want {
			t.Errorf("a packet of %d bytes: got %d, want %d", size, got, want)
		}
	}
}
