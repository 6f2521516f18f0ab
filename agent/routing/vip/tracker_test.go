package vip

import (
	"net/netip"
	"testing"
)

func TestRecord(t *testing.T) {
	address := netip.MustParseAddr("192.0.2.9")
	for _, tt := range []struct {
		name, host, pair, server, client string
		copies, want                     int
	}{
		{"own", "db1", "p-1", "192.0.2.9:5432", "192.0.2.1:40000", 1, 1},
		{"too many", "db1", "p-1", "192.0.2.9:5432", "192.0.2.1:40000", MaxTickles + 1, MaxTickles},
		{"other host", "db3", "p-1", "192.0.2.9:5432", "192.0.2.1:40000", 1, 0},
		{"other pair", "db1", "p-2", "192.0.2.9:5432", "192.0.2.1:40000", 1, 0},
		{"other address", "db1", "p-1", "192.0.2.8:5432", "192.0.2.1:40000", 1, 0},
		{"other port", "db1", "p-1", "192.0.2.9:22", "192.0.2.1:40000", 1, 0},
		{"other family", "db1", "p-1", "192.0.2.9:5432", "[2001:db8::1]:40000", 1, 0},
		{"multicast", "db1", "p-1", "192.0.2.9:5432", "224.0.0.1:40000", 1, 0},
		{"local", "db1", "p-1", "192.0.2.9:5432", "192.0.2.9:40000", 1, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tracker := Tracker{Service: Service{[]netip.Addr{address}, []uint16{5432}}}
			tracker.SetRole(Role{Pair: "p-1", Partner: "db1"})
			var list []Connection
			for range tt.copies {
				list = append(list, Connection{netip.MustParseAddrPort(tt.server), netip.MustParseAddrPort(tt.client)})
			}
			tracker.Record(tt.host, tt.pair, list)
			tracker.SetRole(Role{Pair: "p-1", Partner: "spare", Serving: true})
			if got := len(tracker.takeConnections(address)); got != tt.want || len(tracker.remote) > 0 {
				t.Errorf("took %d connections and left %d, want %d and 0", got, len(tracker.remote), tt.want)
			}
		})
	}
}

func TestOnlyAPrimaryListsAndOnlyForItsPartner(t *testing.T) {
	for _, role := range []Role{{"p-1", "db2", false}, {"p-1", "db3", true}} {
		tracker := Tracker{role: role}
		if _, _, ok := tracker.ListFor("db2"); ok {
			t.Errorf("%+v: db2 gets a list", role)
		}
	}
}
