//go:build linux

package postgres

import (
	"context"
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/doctor"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/setup"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

var (
	_ engine.Sharer           = (*Engine)(nil)
	_ engine.PasswordProvider = (*Engine)(nil)
	_ engine.Comparer         = (*Engine)(nil)
)

// Password returns the replication role's password for the agent of the partner at host:port, or "".
func (e *Engine) Password(partner string) string { return e.inst.Password(partner) }

// NewExaminer returns the doctor's checks for an instance. It changes nothing.
func NewExaminer(cfg Config, logger *slog.Logger) (engine.Examiner, error) {
	inst, err := instance.New(cfg, logger)
	if err != nil {
		return nil, err
	}
	return doctor.New(inst), nil
}

// FindAlsoIn returns a configuration for each PostgreSQL instance on this host. Only the advertised address is missing.
// dir, unless it is empty, may hold a stopped instance outside the usual locations.
func FindAlsoIn(dir string) ([]Config, error) { return setup.Find(dir) }

// Inspect completes a result of FindAlsoIn by asking the server.
func Inspect(ctx context.Context, cfg Config) (Config, error) { return setup.Inspect(ctx, cfg) }

// ListEffects describes what joining a pair changes on this host.
func ListEffects(ctx context.Context, cfg Config) []string {
	inst, err := instance.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return []string{"unknown: " + err.Error()}
	}
	return setup.ListEffects(ctx, inst)
}

// FreeCopy removes the restart gate from a copy of a managed data directory, so that it starts as an ordinary
// database. configFile is its postgresql.conf, if that is outside dir. Each change is passed to report.
func FreeCopy(dir, configFile string, report func(string)) error {
	return setup.FreeCopy(dir, configFile, report)
}

// CheckNoOtherManager fails if Patroni, repmgr or pg_auto_failover manages the instance. It changes nothing.
func CheckNoOtherManager(cfg Config) error {
	inst, err := instance.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil //nolint:nilerr // Nothing can change such an instance, and the doctor reports the error.
	}
	return checks.FindManagerConflict(inst).Err()
}

// CurrentDataDir returns data_dir, or the directory to which a major upgrade has moved the instance.
func CurrentDataDir(cfg Config) string {
	if committed, _, err := instance.ReadUpgrades(cfg); err == nil && committed.To != 0 &&
		!filesys.SameFile(committed.DataDir, cfg.DataDir) {
		return committed.DataDir
	}
	return cfg.DataDir
}
