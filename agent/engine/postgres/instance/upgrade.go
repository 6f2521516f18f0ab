//go:build linux

package instance

import (
	"errors"

	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
)

// ErrUpgrade keeps the agent from starting or replacing data that pg_upgrade is working on.
var ErrUpgrade = errors.New("pg_upgrade is running a server in the data directory")

// CheckNoUpgrade returns ErrUpgrade while pg_upgrade's server holds the data directory.
func (in *Instance) CheckNoUpgrade() error {
	file, err := postmaster.ReadPidFile(in.Cfg.DataDir)
	if err == nil && postmaster.InDataDir(file.PID, in.Cfg.DataDir) && postmaster.StartedByUpgrade(file.PID) {
		return ErrUpgrade
	}
	return nil
}
