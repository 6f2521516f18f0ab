//go:build linux

package mariadb

import (
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// environmentFile holds the variables of the server that the agent took over.
func (e *Engine) environmentFile() string { return e.stateFile(".environment") }

// environment is that of the server and its programs. A server without a variable is better than no server, so a file
// that cannot be read is left out; findNotices reports it.
func (e *Engine) environment() []string {
	saved, _ := owner.LoadEnvironment(e.environmentFile())
	return e.user.EnvironmentWith(saved, e.cfg.Environment)
}

// saveEnvironment records the variables of a server that is still its administrator's. A later manual start of a
// pair's server does not replace them with those of somebody's shell.
func (e *Engine) saveEnvironment(r *process.Run) {
	if e.readNote().Role != "" && exists(e.environmentFile()) {
		return
	}
	if err := owner.SaveEnvironment(e.environmentFile(), r.PID); err != nil {
		e.log.Warn("the agent's next start of the server will lack its environment variables", slog.Any("error", err))
	}
}
