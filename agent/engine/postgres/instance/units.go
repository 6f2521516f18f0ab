//go:build linux

package instance

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// OverrideUnits adapts the units that would start the server.
func (in *Instance) OverrideUnits(ctx context.Context, paired bool) (err error) {
	server := in.UnitServer()
	version, cluster, ok := in.DebianCluster()
	if name := version + "-" + cluster; ok && plainClusterName.MatchString(name) {
		err = systemd.SetOverrides(ctx, DebianOverrides(name), paired)
		server.PID = 0 // It would lead to Debian's unit, whose drop-in must stay.
	}
	return errors.Join(err, systemd.RefuseStarts(ctx, server, "PostgreSQL", paired))
}

// FindUnits returns the units that run or would start the server, except Debian's, which start.conf controls. With an
// error it returns those that are known.
func (in *Instance) FindUnits(ctx context.Context) ([]string, error) {
	names, err := systemd.FindDatabaseUnit(ctx, in.UnitServer())
	version, cluster, _ := in.DebianCluster()
	debian := "postgresql@" + version + "-" + cluster + ".service"
	return slices.DeleteFunc(names, func(name string) bool { return name == debian }), err
}

// UnitServer describes the server for a search of its units.
func (in *Instance) UnitServer() systemd.Server {
	return systemd.Server{
		PID: postmaster.FindPID(in.Cfg.DataDir), DataDir: in.Cfg.DataDir, Packaged: RedHatUnit(in.Cfg.DataDir),
		Starts: in.isStartedBy,
	}
}

func (in *Instance) isStartedBy(s systemd.Service) bool {
	if !slices.Contains([]string{"postgres", "postmaster", "pg_ctl"}, filepath.Base(s.Command[0])) {
		return false
	}
	given := postmaster.CommandLineSettings(s.Command)
	dir := cmp.Or(given["data_directory"], given["pgdata"], s.Env["PGDATA"])
	return dir != "" && ContainsPath([]string{in.Cfg.DataDir, filepath.Dir(in.AdminFile())}, dir)
}

// plainClusterName matches the names that pg_createcluster accepts, which need no quoting in a unit.
var plainClusterName = regexp.MustCompile(`^[-.\w]+$`)
