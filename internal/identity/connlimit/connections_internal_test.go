package connlimit

import (
	"fmt"
	"testing"
	"time"
)

// At a limit the oldest connection is evicted if it has been idle long enough. Otherwise the new one is rejected.
func TestConnections(t *testing.T) {
	var c connections
	present := map[string]*entry{}
	for _, step := range []struct {
		at     int // seconds
		name   string
		places []quota
		out    string // evicted connections
	}{
		{0, "a1", []quota{{"a", 2}, {"", 4}}, "[]"},
		{1, "a2", []quota{{"a", 2}, {"", 4}}, "[]"},
		{2, "a3", []quota{{"a", 2}, {"", 4}}, "[a3]"}, // a1 is two seconds old, and evictable after five
		{5, "a4", []quota{{"a", 2}, {"", 4}}, "[a1]"},
		{5, "b1", []quota{{"b", 2}, {"", 4}}, "[]"},
		{5, "c1", []quota{{"c", 2}, {"", 4}}, "[]"},
		{6, "d1", []quota{{"d", 2}, {"", 4}}, "[a2]"},     // the oldest of all
		{9, "b2", []quota{{"b", 1}, {"", 4}}, "[b2]"},     // b1 is too young
		{10, "b3", []quota{{"b", 1}, {"", 4}}, "[b1 a4]"}, // one for each full quota
	} {
		came := time.Unix(int64(step.at), 0)
		e := &entry{quotas: step.places, idle: func(now time.Time) time.Duration { return now.Sub(came) }}
		present[step.name] = e
		out, ok := c.addAndEvict(e, came, 5*time.Second)
		if !ok {
			out = []*entry{e}
		}
		var names []string
		for _, o := range out {
			for name, e := range present {
				if e == o {
					names = append(names, name)
				}
			}
		}
		if got := fmt.Sprint(names); got != step.out {
			t.Errorf("%s: evicted %s, want %s", step.name, got, step.out)
		}
	}
	for name, want := range map[string]bool{"a1": false, "a3": false, "b3": true, "c1": true, "d1": true} {
		if c.remove(present[name]) != want {
			t.Errorf("%s present: %t", name, !want)
		}
	}
	if len(c.byQuota) > 0 {
		t.Errorf("%v is left", c.byQuota)
	}
}

func TestNetworkOf(t *testing.T) {
	for from, want := range map[string]string{
		"192.0.2.1:4711": "192.0.2.1", "192.0.2.1": "192.0.2.1", "[::ffff:192.0.2.1]:1": "192.0.2.1",
		"[2001:db8:1:2:3::4]:4711": "2001:db8:1:2::/64", "[fe80::1%eth0]:1": "fe80::/64", "bufconn": "bufconn", "": "",
	} {
		if got := NetworkOf(from); got != want {
			t.Errorf("%q: %q, want %q", from, got, want)
		}
	}
}
