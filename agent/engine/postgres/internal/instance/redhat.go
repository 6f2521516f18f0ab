//go:build linux

package instance

import (
	"regexp"

	"github.com/witnessd/witnessd/agent/engine/internal/unit"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
)

// Red Hat has no start.conf beside a configuration. So a condition is added to the unit of the server.

// RedHatUnit returns the unit by which packages for Red Hat start the server of a data directory; "" for any other
// place.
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

// RedHatCondition keeps that unit from starting the server while it is a pair's.
func RedHatCondition(dataDir string) unit.Condition {
	return unit.Condition{
		Dir: unit.Dir, Unit: RedHatUnit(dataDir), Data: dataDir + "/PG_VERSION", Managed: dataDir + "/" + pgconf.RestFile,
	}
}
