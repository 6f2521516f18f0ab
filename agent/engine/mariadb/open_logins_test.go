//go:build linux

package mariadb

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

func TestListOpenLogins(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("create user ''@db1", "create user open@'10.0.0.%'", "create user secret@db1 identified by 'x'",
		"create user locked@db1 account lock", "create user certificate@db1 require x509", "create role readers",
		"create user either@db1 identified via mysql_native_password or unix_socket",
		"create user socket@db1 identified via unix_socket or mysql_native_password using password('x')",
		"create user anywhere@'%'", "insert into shop.t values (1, 'accounts')")
	awaitSameRows(t, a, b)
	source := engine.Source{Address: netip.MustParseAddr("10.0.0.1"), Names: []string{"db1"}, Resolved: true}
	want := []string{"the account ''@'db1'", "the account 'either'@'db1'", "the account 'open'@'10.0.0.%'"}
	for _, h := range []*host{a, b} {
		logins, err := h.ListOpenLogins(timeoutContext(t, eventTimeout))
		check(t, err)
		var lent []string
		for _, l := range logins {
			if l.IsLent(source, netip.MustParseAddr("192.0.2.7")) {
				lent = append(lent, l.Name)
			}
		}
		slices.Sort(lent)
		if !slices.Equal(lent, want) {
			t.Errorf("%s lends %q, want %q", h.name, lent, want)
		}
	}
}
