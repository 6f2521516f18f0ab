//go:build !linux

package registry

import "github.com/witnessd/witnessd/agent/engine/postgres"

// postgresSetup returns nil: the agent manages PostgreSQL only on Linux.
func postgresSetup(*postgres.Config) *Setup { return nil }
