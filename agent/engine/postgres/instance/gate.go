//go:build linux

package instance

import (
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// HasGate reports whether an agent has installed its restart gate in the data directory.
func (in *Instance) HasGate() bool { return filesys.Exists(in.Path(pgconf.RestFile)) }

// IsUnmanagedStandby reports whether the instance is a standby that was set up without an agent.
func (in *Instance) IsUnmanagedStandby() bool {
	return !in.HasGate() && filesys.Exists(in.Path(pgconf.StandbySignal))
}
