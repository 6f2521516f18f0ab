package fencing

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/fence"
)

type listeningDB struct {
	engine.Engine
	address string
}

func (d listeningDB) ListenAddresses() []netip.Addr {
	return []netip.Addr{netip.MustParseAddr(d.address)}
}

func TestFenceCoversEveryAddress(t *testing.T) {
	for _, c := range []struct{ configured, running, want string }{
		{"10.0.0.1 fd00::1 localhost 10.0.0.1", "10.0.0.1", "[10.0.0.1 127.0.0.1 ::1 fd00::1]"},
		{"10.0.0.1", "10.0.0.2", "[10.0.0.1 10.0.0.2]"},
		{"10.0.0.1", "0.0.0.0", "[]"},
		{"10.0.0.1 ::", "10.0.0.1", "[]"},
		{"10.0.0.1 db1", "10.0.0.1", "[]"},
	} {
		s := fence.Service{Addresses: parseListenHosts(strings.Fields(c.configured))}
		if got := fmt.Sprint(addRunningAddresses(s, listeningDB{address: c.running}).Addresses); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
