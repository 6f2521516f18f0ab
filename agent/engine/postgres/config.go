package postgres

import "github.com/witnessd/witnessd/agent/engine/postgres/instance"

// Config is the postgres section of an agent's configuration.
type Config = instance.Config

// Rejoin limits what an instance may do to become a standby again if it cannot simply stream.
type Rejoin = instance.Rejoin

// Default returns a configuration that lacks only data_dir and listen.
func Default() Config { return instance.Default() }
