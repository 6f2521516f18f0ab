//go:build linux

package mariadb

import (
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// environmentFile returns the file that stores the environment of an adopted server.
func (e *Engine) environmentFile() string { return e.stateFile(".environment") }

// environment returns the environment for the server and its tools. An unreadable environment file is skipped, because
// a missing variable is better than no server. The engine warns about it separately.
func (e *Engine) environment() []string {
	saved, _ := owner.LoadEnvironment(e.environmentFile())
	return e.user.EnvironmentWith(saved, e.cfg.Environment)
}

// saveEnvironment records the environment of a server that is being adopted. A later manual start does not overwrite it
// with a user's shell variables.
func (e *Engine) saveEnvironment(r *process.Run) {
	if e.readNote().Role != "" && exists(e.environmentFile()) {
		return
	}
	if err := owner.SaveEnvironment(e.environmentFile(), r.PID); err != nil {
		e.log.Warn("the agent's next start of the server will lack its environment variables", slog.Any("error", err))
	}
}
