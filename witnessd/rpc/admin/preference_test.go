package admin

import (
	"testing"

	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestChangePreference(t *testing.T) {
	r := pair.Record{
		Members: [2]pair.Member{{Host: "a"}, {Host: "b"}},
		Policy:  pair.Policy{Preference: pair.Preference{Host: "a", Window: "sat 22:00-02:00"}},
	}
	if p, bad := changePreference(r, new(""), nil); bad != nil || p != (pair.Preference{}) {
		t.Errorf("clearing the host: %v, %v", p, bad)
	}
	if p, bad := changePreference(r, nil, nil); bad != nil || p != r.Policy.Preference {
		t.Errorf("no change: %v, %v", p, bad)
	}
	for _, c := range [][2]string{
		{"c", ""}, {"", "daily 01:00-02:00"}, {"a", "daily"}, {"a", "01:00-02:00"}, {"a", "sat 01:00-01:05"},
		{"a", "sat,sat 01:00-02:00"}, {"a", "sat 01:00-25:00"}, {"a", "sat 01:00-02:00 CET"},
	} {
		if _, bad := changePreference(r, &c[0], &c[1]); bad == nil {
			t.Errorf("%q was accepted", c)
		}
	}
}
