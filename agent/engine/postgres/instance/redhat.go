//go:build linux

package instance

import (
	"regexp"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// Red Hat has no start.conf, so the agent adds a condition to the server's unit instead.

// RedHatUnit returns the packaged Red Hat unit for a data directory, or "" for a nonstandard path.
func RedHatUnit(dataDir string) string {
	parts := regexp.MustCompile(`^/var/lib/pgsql(/[0-9]+)?/data$`).FindStringSubmatch(dataDir)
	switch {
	case parts == nil:
		return ""
	case parts[1] == "":
		return "postgresql.service"
	default:
		return "postgresql-" + parts[1][1:] + ".service"
	}
}

// UnitCondition keeps a unit from starting the server while it belongs to a pair.
func (in *Instance) UnitCondition(name string) systemd.Condition {
	return systemd.Condition{Dir: systemd.OverrideDir, Unit: name, Data: in.Path("PG_VERSION"),
		Managed: in.Path(pgconf.RestFile)}
}
