//go:build linux

package drift

import "testing"

func TestAccountsOverlap(t *testing.T) {
	primary := &Accounts{Since: "0-1-10", Until: "0-1-20"}
	for name, c := range map[string]struct {
		mirror *Accounts
		want   bool
	}{
		"at the same position":             {&Accounts{Since: "0-1-15", Until: "0-1-30"}, true},
		"the mirror lags":                  {&Accounts{Since: "0-1-1", Until: "0-1-9"}, false},
		"the primary's description is old": {&Accounts{Since: "0-1-21", Until: "0-1-30"}, false},
		"no position":                      {&Accounts{}, false},
		"not described":                    {nil, false},
	} {
		if got := c.mirror.overlaps(primary); got != c.want || primary.overlaps(c.mirror) != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
