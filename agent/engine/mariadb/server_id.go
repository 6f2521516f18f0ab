//go:build linux

package mariadb

import (
	"context"
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/sqlconn"
	"github.com/witnessd/witnessd/agent/internal/warning"
)

// serverID is the server_id that a run of the server must keep.
type serverID struct {
	run   *process.Run // nil: the next health check takes the value from the server
	value string       // empty while the agent changes it
}

// assignServerID gives the server a new ID. Open sessions keep the ID that they started with.
func (e *Engine) assignServerID(ctx context.Context, r *process.Run) (string, error) {
	id := conf.NewServerID()
	e.serverID.Store(&serverID{run: r})
	if err := e.adminConn.ExecAll(ctx, "set global server_id = "+id); err != nil {
		e.serverID.Store(&serverID{})
		return "", err
	}
	e.serverID.Store(&serverID{r, id})
	return id, nil
}

// restoreServerID undoes another client's SET GLOBAL server_id, on the server and in found. A primary would otherwise
// write two branches at once and appear older than its pair. want must have been loaded before found was read.
func (e *Engine) restoreServerID(
	ctx context.Context, r *process.Run, want *serverID, found sqlconn.Row, state *engine.State,
) {
	switch have := found["server_id"]; {
	case want != nil && want.run == r && want.value == "":
	case want == nil || want.run != r || e.unpaired.Load() || e.inst.ReadMeta().Role == "":
		e.serverID.CompareAndSwap(want, &serverID{r, have})
	case want.value != have && e.serverID.Load() == want:
		found["server_id"] = want.value
		if err := e.pollConn.ExecAll(ctx, "set global server_id = "+want.value); err != nil {
			warn(state, warning.SettingsChanged.With("server_id was changed, and cannot be restored: "+err.Error(),
				"run SET GLOBAL server_id = "+want.value))
			return
		}
		e.log.WarnContext(ctx, "restored server_id, which only the agent may change", slog.String("was", have))
	}
}
