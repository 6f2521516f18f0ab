//go:build linux

package instance

import (
	"context"
	"regexp"

	"github.com/witnessd/witnessd/agent/engine/internal/unit"
)

// OverrideUnits adapts the units of Debian's or Red Hat's packages.
func (in *Instance) OverrideUnits(ctx context.Context, paired bool) error {
	if name := RedHatUnit(in.Cfg.DataDir); name != "" {
		return unit.SetOverrides(ctx, []unit.Override{unit.RefuseStart(name, "PostgreSQL")}, paired)
	}
	version, cluster, ok := in.DebianCluster()
	if name := version + "-" + cluster; ok && plainClusterName.MatchString(name) {
		return unit.SetOverrides(ctx, DebianOverrides(name), paired)
	}
	return nil
}

// plainClusterName matches the names that pg_createcluster accepts, which need no quoting in a unit.
var plainClusterName = regexp.MustCompile(`^[-.\w]+$`)
