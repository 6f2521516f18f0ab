//go:build linux

package mariadb

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

var (
	_ engine.Retirer       = (*Engine)(nil)
	_ engine.UnitOverrider = (*Engine)(nil)
)

// Retire stops a former mirror. The restart gate stays, so its next start is read-only again. The former primary
// retains nothing for it.
func (e *Engine) Retire(ctx context.Context, _ engine.Peer) (stopped bool, err error) {
	err = e.turn.Call(ctx, "stop the former mirror", func(ctx context.Context) error {
		r, err := e.findServer()
		role := e.inst.ReadMeta().Role
		if err != nil || r == nil || role == "" {
			return err
		}
		// A server that was a mirror until now is stopped even if it refuses the login.
		found, err := e.adminConn.QueryRow(ctx, "select "+sqlconn.ReadOnlyColumn)
		if (err == nil && found["closed"] == "0") || (err != nil && role != instance.WasMirror) {
			return err
		}
		e.stopDeferred(ctx)
		stopped = true
		return e.shutDown(ctx, r)
	})
	return stopped && err == nil, err
}

// OverrideUnits adapts the server's units, whose condition would skip the start in "systemctl restart mariadb".
func (e *Engine) OverrideUnits(ctx context.Context, paired bool) error {
	return systemd.RefuseStarts(ctx, e.inst.UnitQuery(ctx), "MariaDB", paired)
}
