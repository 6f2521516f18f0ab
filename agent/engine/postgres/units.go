//go:build linux

package postgres

import (
	"context"
	"regexp"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/unit"
)

var _ engine.UnitOverrider = (*Engine)(nil)

// OverrideUnits adapts the units of Debian's or Red Hat's packages.
func (e *Engine) OverrideUnits(ctx context.Context, paired bool) error {
	if name := redHatUnit(e.cfg.DataDir); name != "" {
		return unit.SetOverrides(ctx, []unit.Override{unit.RefuseStart(name, "PostgreSQL")}, paired)
	}
	version, cluster, ok := e.debianCluster()
	if name := version + "-" + cluster; ok && plainClusterName.MatchString(name) {
		return unit.SetOverrides(ctx, debianOverrides(name), paired)
	}
	return nil
}

// plainClusterName is what pg_createcluster accepts. It needs no quoting in a unit.
var plainClusterName = regexp.MustCompile(`^[-.\w]+$`)

// debianOverrides returns the drop-ins for a cluster, named as in 15-main.
//
// postgresql.service only passes commands on to the clusters that systemd has started, so it would report success and
// do nothing. A reload is harmless and is made to work. A stop or restart of a primary is a failover, so both are
// refused; Debian's package scripts tolerate that, and a shutdown of the host is not affected.
//
// The cluster's own unit stays active for an adopted server. When the agent stops that server, systemd runs ExecStop,
// which would fail, or stop the server that the agent has started since. MAINPID is unset by then. It would
// also delete the PID file of the agent's server, without which pg_lsclusters reports the cluster as down.
func debianOverrides(cluster string) []unit.Override {
	const ctl = "/usr/bin/pg_ctlcluster --skip-systemctl-redirect "
	return []unit.Override{{
		Unit: "postgresql.service", Name: "-" + cluster,
		Text: "[Unit]\n" + unit.Description("PostgreSQL") + "RefuseManualStop=yes\n" +
			"[Service]\nExecReload=" + ctl + cluster + " reload\n",
	}, {
		Unit: "postgresql@" + cluster + ".service",
		Text: "[Unit]\n" + unit.Description("PostgreSQL cluster %i") +
			"[Service]\nPIDFile=\n" +
			"ExecStartPre=/bin/sh -c '! " + ctl + "%i status >/dev/null || " +
			"{ echo witness-agent runs this cluster. To restart it, use: witnessctl pair restart PAIR; exit 1; }'\n" +
			"ExecStop=\n" +
			`ExecStop=/bin/sh -c 'test -z "$$MAINPID" || exec ` + ctl + "-m fast %i stop'\n",
	}}
}
