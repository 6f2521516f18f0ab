//go:build linux

package mariadb

import (
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// saveEnvironment records the environment of a server that is being adopted. A later manual start does not overwrite it
// with a user's shell variables.
func (e *Engine) saveEnvironment(r *process.Run) {
	if e.inst.ReadMeta().Role != "" && fsutil.Exists(e.inst.EnvironmentFile()) {
		return
	}
	if err := owner.SaveEnvironment(e.inst.EnvironmentFile(), r.PID); err != nil {
		e.log.Warn("the agent's next start of the server will lack its environment variables", slog.Any("error", err))
	}
}
