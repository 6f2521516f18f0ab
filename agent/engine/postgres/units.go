//go:build linux

package postgres

import (
	"context"
	"regexp"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/unit"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/instance"
)

var _ engine.UnitOverrider = (*Engine)(nil)

// OverrideUnits adapts the units of Debian's or Red Hat's packages.
func (e *Engine) OverrideUnits(ctx context.Context, paired bool) error {
	if name := instance.RedHatUnit(e.cfg.DataDir); name != "" {
		return unit.SetOverrides(ctx, []unit.Override{unit.RefuseStart(name, "PostgreSQL")}, paired)
	}
	version, cluster, ok := e.inst.DebianCluster()
	if name := version + "-" + cluster; ok && plainClusterName.MatchString(name) {
		return unit.SetOverrides(ctx, instance.DebianOverrides(name), paired)
	}
	return nil
}

// plainClusterName matches the names that pg_createcluster accepts, which need no quoting in a unit.
var plainClusterName = regexp.MustCompile(`^[-.\w]+$`)
