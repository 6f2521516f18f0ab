package registry

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres"
)

func postgresSetup(c *postgres.Config) *Setup {
	return &Setup{
		Find: findInto(postgres.FindAlsoIn, func(s Sections) *postgres.Config { return s.Postgres }),
		Values: map[string]string{
			"data_dir": c.DataDir, "config_file": c.ConfigFile, "log_file": c.LogFile, "socket_dir": c.SocketDir,
			"os_user": c.OSUser, "replication_passfile": c.ReplicationPassfile, "superuser": c.Superuser,
			"bin_dir": c.BinDir, "listen_addresses": c.ListenAddresses, "socket_dirs": c.SocketDirs,
		},
		Settings: c.Settings, PairedMarker: "witness",
		Inspect: func(ctx context.Context) (Spec, error) {
			inspected, err := postgres.Inspect(ctx, *c)
			return postgresSpec(&inspected), err
		},
		Effects:             func(ctx context.Context) []string { return postgres.ListEffects(ctx, *c) },
		CurrentDataDir:      func() string { return postgres.CurrentDataDir(*c) },
		CheckNoOtherManager: func() error { return postgres.CheckNoOtherManager(*c) },
		Vacate: func(ctx context.Context, partner string, force, dry bool) ([]engine.Fix, error) {
			if dry {
				return postgres.PlanVacate(ctx, *c, partner, force)
			}
			return postgres.Vacate(ctx, *c, partner, force)
		},
	}
}
