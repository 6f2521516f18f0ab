//go:build linux

package postgres

import (
	"context"
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/upgrade"
)

// CleanUpUpgrade deletes what a major upgrade has kept of the old version, unless that may still be needed. It returns
// the old data directory, or "" if there is none.
func CleanUpUpgrade(ctx context.Context, cfg Config, dryRun, discardUnarchived bool) (string, error) {
	inst, err := instance.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return "", err
	}
	return upgrade.CleanUp(ctx, cfg, inst, dryRun, discardUnarchived)
}
