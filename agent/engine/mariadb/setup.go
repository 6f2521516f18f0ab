//go:build linux

package mariadb

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/setup"
)

// Find discovers the MariaDB servers on this host. Each configuration lacks only Advertise.
func Find() ([]Config, error) { return setup.Find() }

// CheckEmpty fails unless the data directory is empty and can receive a clone.
func CheckEmpty(c Config) error { return setup.CheckEmpty(c) }

// Vacate prepares the data directory for a clone. Only with force does it stop a server and move its database away. A
// dry run returns the same changes and refusals.
func Vacate(ctx context.Context, c Config, force, dry bool) ([]engine.Fix, error) {
	return setup.Vacate(ctx, c, force, dry)
}

// ListEffects describes what joining a pair will change on this host.
func ListEffects(ctx context.Context, c Config) []string { return setup.Effects(ctx, c) }

// IsDefault reports whether c describes the server of the default option files.
func IsDefault(ctx context.Context, c Config) bool { return setup.IsDefault(ctx, c) }
