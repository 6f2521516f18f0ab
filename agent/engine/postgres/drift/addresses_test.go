//go:build linux

package drift

import (
	"net"
	"runtime"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/test/need"
)

func TestOwnAddressesOmitTheVirtualIP(t *testing.T) {
	need.Root(t, "to create a network namespace")
	runtime.LockOSThread() // The thread, and with it the namespace, ends with the test.
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	loopback := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1, Name: "lo"}}
	for ip, lifetime := range map[string]int{"192.0.2.1": 0, "192.0.2.99": 600} {
		address := &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP(ip)), ValidLft: lifetime}
		if err := netlink.AddrAdd(loopback, address); err != nil {
			t.Fatal(err)
		}
	}
	if got := ownAddresses(t.Context(), "127.0.1.1:5432"); !slices.Equal(got, []string{"127.0.1.1", "192.0.2.1"}) {
		t.Errorf("got %v", got)
	}
}
