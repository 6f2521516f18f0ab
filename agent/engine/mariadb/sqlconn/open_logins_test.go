//go:build linux

package sqlconn

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

func TestFindOpenLogins(t *testing.T) {
	source := engine.Source{Address: netip.MustParseAddr("10.0.0.1"), Names: []string{"db1"}, Resolved: true}
	const near, far = "10.0.0.7", "192.0.2.7"
	const password = `{"plugin":"mysql_native_password","authentication_string":"*AB"}`
	for _, c := range []struct {
		host, priv, client string
		want               bool
	}{
		{"db1", "{}", near, true},
		{"DB_", "{}", near, true},
		{"db2", "{}", near, false},
		{"%", "{}", far, false},
		{"10.0.0.%", "{}", near, false},
		{"10.0.0.%", "{}", far, true},
		{"10.0.0.%", "{}", "10.0.0.8", true}, // which needs a password
		{"10.0.0.0/255.255.255.0", "{}", near, false},
		{"10.0.0.0/255.255.255.0", "{}", far, true},
		{"10.0.0.1", password, near, false},
		{"10.0.0.1", `{"plugin":"unix_socket"}`, near, false},
		{"10.0.0.1", `{"account_locked":true}`, near, false},
		{"10.0.0.1", `{"ssl_type":1}`, near, true},
		{"10.0.0.1", `{"ssl_type":2}`, near, false},
		{"10.0.0.1", `{"authentication_string":"invalid","auth_or":[{},{"plugin":"unix_socket"}]}`, near, false},
		{"10.0.0.1", `{"plugin":"unix_socket","auth_or":[{"plugin":"mysql_native_password"},{}]}`, near, true},
	} {
		logins := findOpenLogins([]Row{
			{"user": "app", "host": c.host, "priv": c.priv}, {"user": "app", "host": "10.0.0.8", "priv": password},
		})
		isLent := func(l engine.OpenLogin) bool { return l.IsLent(source, netip.MustParseAddr(c.client)) }
		if got := slices.ContainsFunc(logins, isLent); got != c.want {
			t.Errorf("%s %s: lent to %s is %v, want %v", c.host, c.priv, c.client, got, c.want)
		}
	}
}

func TestHostNamesMatchNothingWithSkipNameResolve(t *testing.T) {
	source := engine.Source{Address: netip.MustParseAddr("10.0.0.1"), Names: []string{"db1"}, Resolved: true}
	for host, want := range map[string]bool{"db1": false, "%.1": true} {
		login := findOpenLogins([]Row{{"user": "", "host": host, "priv": "{}", "skips_names": "1"}})[0]
		if got := login.IsLent(source, netip.MustParseAddr("192.0.2.7")); got != want {
			t.Errorf("%s: lent is %t, want %t", host, got, want)
		}
	}
}
