//go:build linux

package instance

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/sys/systemd"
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

func TestUnitOfAnyDataDir(t *testing.T) {
	in := &Instance{Cfg: Config{DataDir: "/srv/pg"}}
	for command, want := range map[string]bool{
		"/opt/bin/postgres": true, "pg_ctl start --pgdata=/srv/pg/": true, "postmaster -D/srv/pg": true,
		"pg_ctl start --pgdata=/srv/other": false, "postmaster -D/srv/other": false,
		"postgres -D /srv/other": false, "/usr/bin/backup -D /srv/pg": false,
	} {
		s := systemd.Service{Command: strings.Fields(command), Env: map[string]string{"PGDATA": "/srv/pg"}}
		if got := in.isStartedBy(s); got != want {
			t.Errorf("%s: got %t, want %t", command, got, want)
		}
	}
}
