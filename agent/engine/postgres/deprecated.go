//go:build linux

package postgres

import "github.com/witnessd/witnessd/agent/engine/postgres/internal/setup"

// Find is [FindAlsoIn] without a further directory.
//
// Deprecated: use [FindAlsoIn].
func Find() ([]Config, error) { return setup.Find() }
