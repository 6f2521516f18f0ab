//go:build linux

package mariadb

import (
	"context"
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// saveEnvironment records the arguments and environment of a server that is being adopted. A later manual start does
// not overwrite them with a user's shell variables.
func (e *Engine) saveEnvironment(ctx context.Context, r *process.Run) {
	if was := e.inst.ReadMeta(); was.Role == "" && !was.Torn && !e.inst.LossAccepted(was) {
		if err := e.inst.SaveArguments(ctx, r.PID); err != nil {
			e.log.WarnContext(ctx, "the agent's next start of the server may lack its arguments", slog.Any("error", err))
		}
	}
	if e.inst.ReadMeta().Role != "" && filesys.Exists(e.inst.EnvironmentFile()) {
		return
	}
	if err := dbuser.SaveEnvironment(e.inst.EnvironmentFile(), r.PID); err != nil {
		e.log.WarnContext(ctx, "the agent's next start of the server will lack its environment variables",
			slog.Any("error", err))
	}
}
