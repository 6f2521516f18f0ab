package mariadb

import "github.com/witnessd/witnessd/agent/engine/mariadb/conf"

type (
	// Config is the mariadb section of the agent's configuration. deploy/config/witness-agent-mariadb.yaml explains
	// every key.
	Config = conf.Config
	// MirrorSync is how durable a commit is on the mirror when it is acknowledged to the client.
	MirrorSync = conf.MirrorSync
	// TLS configures TLS for the replication connection.
	TLS = conf.TLS
	// Rejoin limits what the agent may do when an instance cannot resume replication with its current data.
	Rejoin = conf.Rejoin
)

// Values of MirrorSync.
const (
	SyncDisk   = conf.SyncDisk   // on the mirror's disk: survives a power loss on both hosts
	SyncMemory = conf.SyncMemory // in the mirror's page cache: survives the loss of either host
)

// Default returns a configuration that lacks only data_dir and listen.
func Default() Config { return conf.Default() }
