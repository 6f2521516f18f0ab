//go:build linux

package postgres

import (
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

func TestListOpenLogins(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	source := engine.Source{Address: netip.MustParseAddr("10.0.0.1")}
	for _, h := range []*host{a, b} {
		name := h.queryValue("show hba_file")
		rules, err := os.ReadFile(name)
		check(t, err)
		check(t, os.WriteFile(name, append([]byte("host all all 10.0.0.0/24 trust\n"), rules...), 0o600))
		logins, err := h.ListOpenLogins(timeoutContext(t, eventTimeout))
		check(t, err)
		for i, l := range logins {
			if l.IsLent(source, netip.MustParseAddr("192.0.2.7")) != (i == 0) || l.IsLent(source, source.Address.Next()) {
				t.Errorf("%s: wrong decision about %s", h.name, l.Name)
			}
		}
		if len(logins) == 0 || !strings.Contains(logins[0].Name, "line 1 of "+name) {
			t.Errorf("%s: the open logins are %+v", h.name, logins)
		}
	}
}
