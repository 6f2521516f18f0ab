//go:build linux

package config_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/config"
)

// TestVIP: unreachable virtual addresses, and a host's own address, are rejected with a remedy.
func TestVIP(t *testing.T) {
	const both = "{addresses: [10.0.0.9, 'fd00::9/64']}"
	for name, c := range map[string]struct{ listen, vip, gate, want string }{
		"several":                  {listen: ":5432", vip: both},
		"by the gate":              {listen: "10.0.0.1:5432", vip: both, gate: ":6432"},
		"none":                     {listen: "10.0.0.1:5432", vip: "{}"},
		"nothing listens there":    {listen: "10.0.0.1:5432", vip: both, want: "nothing would listen"},
		"nothing listens for IPv6": {listen: "0.0.0.0:5432", vip: both, want: "nothing would listen"},
		"no address":               {listen: ":5432", vip: "{addresses: [db.example.org]}", want: "must be an address"},
		"loopback":                 {listen: ":5432", vip: "{addresses: ['127.0.0.1']}", want: "must be an address"},
		"the host's own":           {listen: ":5432", vip: "{addresses: [10.0.0.1]}", want: "must stay here"},
		"twice":                    {listen: ":5432", vip: "{addresses: [10.0.0.9, 10.0.0.9/24]}", want: "already"},
		"only an interface":        {listen: ":5432", vip: "{interface: eth0}", want: "needs vip.addresses"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := config.Parse(fmt.Appendf(nil, `
host: db1
witness: {endpoints: ["w1:7401"]}
link: {advertise: "db1:7412"}
instances:
  - name: main
    engine: postgres
    vip: %s
    gate: {listen: %q, advertise: "db1:6432"}
    postgres: {data_dir: /data, listen: %q, advertise: "10.0.0.1:5432"}
`, c.vip, c.gate, c.listen))
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Fatalf("got %v, want %q", err, c.want)
			}
			if c.vip == both && err == nil && fmt.Sprint(got.Instances[0].VIP.Prefixes()) != "[10.0.0.9/32 fd00::9/64]" {
				t.Errorf("addresses are %v", got.Instances[0].VIP.Prefixes())
			}
		})
	}
}
