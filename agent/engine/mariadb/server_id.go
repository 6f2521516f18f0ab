//go:build linux

package mariadb

import (
	"context"
	"log/slog"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/backup"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
)

// serverID is the server_id that a run of the server must keep.
type serverID struct {
	run   *process.Run // nil: the next health check takes the value from the server
	value string
}

// assignServerID gives the server a new ID. Open sessions keep the ID that they started with.
func (e *Engine) assignServerID(ctx context.Context, r *process.Run) (string, error) {
	e.serverIDMu.Lock()
	defer e.serverIDMu.Unlock()
	id := conf.NewServerID()
	if err := e.adminConn.ExecAll(ctx, "set global server_id = "+id); err != nil {
		e.serverID.Store(&serverID{}) // The statement may have succeeded.
		return "", err
	}
	e.serverID.Store(&serverID{r, id})
	return id, nil
}

// disconnectStandbys makes the standbys read a new server ID, which is their timeline. A session gets its ID before it
// logs in, so those that have no account yet are included. It is best effort: the lag of a standby with an earlier ID
// is unknown, which must not stop a promotion.
func (e *Engine) disconnectStandbys(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, quickQueryTimeout)
	defer cancel()
	accounts := e.accounts()
	mayBeStandby := func(s sqlconn.Row) bool {
		return (accounts.Contains(s["user"]) && !strings.Contains(s["info"], backup.RequestMark)) || s.IsRemoteLogin()
	}
	if err := terminateReceivers(ctx, e.adminConn, mayBeStandby); err != nil {
		e.log.WarnContext(ctx, "could not disconnect the standbys", slog.Any("error", err))
	}
}

// restoreServerID undoes another client's SET GLOBAL server_id, on the server and in found. A primary would otherwise
// write two branches at once and appear older than its pair. want must have been loaded before found was read.
func (e *Engine) restoreServerID(
	ctx context.Context, r *process.Run, want *serverID, found sqlconn.Row, state *engine.State,
) {
	if !e.serverIDMu.TryLock() {
		return
	}
	defer e.serverIDMu.Unlock()
	switch have := found["server_id"]; {
	case e.serverID.Load() != want: // The agent has assigned an ID meanwhile.
	case want == nil || want.run != r || e.unpaired.Load() || e.inst.ReadMeta().Role == "":
		e.serverID.Store(&serverID{r, have})
	case want.value != have:
		found["server_id"] = want.value
		if err := e.pollConn.ExecAll(ctx, "set global server_id = "+want.value); err != nil {
			warn(state, warning.SettingsChanged.With("server_id was changed, and cannot be restored: "+err.Error(),
				"run SET GLOBAL server_id = "+want.value))
			return
		}
		e.log.WarnContext(ctx, "restored server_id, which only the agent may change", slog.String("found", have))
	}
}
