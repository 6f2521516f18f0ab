//go:build linux

package instance

import (
	"testing"
)

// TestRedHatUnit checks that only Red Hat's data directories have a unit.
func TestRedHatUnit(t *testing.T) {
	for dir, want := range map[string]string{
		"/var/lib/pgsql/17/data": "postgresql-17.service", "/var/lib/pgsql/data": "postgresql.service",
		"/var/lib/postgresql/17/main": "", "/srv/var/lib/pgsql/data": "", "/var/lib/pgsql/17/data/old": "",
	} {
		if got := RedHatUnit(dir); got != want {
			t.Errorf("%s: %q, want %q", dir, got, want)
		}
	}
}
