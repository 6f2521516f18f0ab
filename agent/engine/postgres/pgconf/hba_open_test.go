package pgconf

import (
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

func TestLendingTest(t *testing.T) {
	source := engine.Source{Address: netip.MustParseAddr("10.0.0.1"), Names: []string{"db1.example.com"}, Resolved: true}
	const near, far = "10.0.0.7", "192.0.2.7"
	for _, c := range []struct {
		rules, client string
		want          bool
	}{
		{"host all all 127.0.0.1/32 trust;host all all ::1/128 trust;host all all all md5", far, false},
		{"host all all samehost trust", near, true},
		{"host replication r 10.0.0.1/32 trust", near, true},
		{"host all all 10.0.0.2/32 trust", near, false},
		{"host all all 10.0.0.0/24 trust", near, false},
		{"host all all 10.0.0.0/24 trust", far, true},
		{"host all all 10.0.0.0/24 trust", "2001:db8::7", true},
		{"host all all samenet trust", near, false},
		{"host all all samenet trust", far, true},
		{"host all all all trust", far, false},
		{"host all all 10.0.0.0/24 ident", near, true},
		{"host all all DB1.example.com trust", near, true},
		{"host all all .example.com trust", far, true},
		{"host all all app.example.com trust", far, false},
		{"host all all samehost md5;host all all samenet trust", far, false},
		{"hostssl all all samehost md5;host all all samenet trust", far, true},
		{"host all all samehost md5;host replication all samenet trust", far, true},
		{"host all all 10.0.0.7/32 reject;host all all samenet trust", near, true},
		{"host all postgres 10.0.0.7/32 md5;host all all samenet trust", near, true},
		{"host all postgres all md5;host all all samenet trust", near, false},
		{"host all all samehost trust;host all all 10.0.0.7/32 trust", near, false},
		{"host all all samehost trust;host app app 10.0.0.7/32 trust", near, true},
		{"host all all samehost trust;host all all all md5;host all all 10.0.0.7/32 trust", near, true},
		{"host all all samenet trust;host replication all samenet trust;hostssl replication r 10.0.0.2/32 md5", near, false},
	} {
		access := Access{Subnets: []net.Addr{&net.IPNet{IP: net.ParseIP("10.0.0.1"), Mask: net.CIDRMask(24, 32)}}}
		for line := range strings.SplitSeq(c.rules, ";") {
			f := strings.Fields(line)
			r := HBARule{Kind: f[0], Databases: f[1:2], Users: f[2:3], Address: f[3], Method: f[4]}
			if ip, network, err := net.ParseCIDR(f[3]); err == nil {
				r.Address, r.Mask = ip.String(), net.IP(network.Mask).String()
			}
			access.Rules = append(access.Rules, r)
		}
		got := false
		for i, r := range access.Rules {
			got = got || (r.IsOpen() && access.LendingTest(i)(source, netip.MustParseAddr(c.client)))
		}
		if got != c.want {
			t.Errorf("%s: lent to %s is %v, want %v", c.rules, c.client, got, c.want)
		}
	}
}
