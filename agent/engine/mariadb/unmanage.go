//go:build linux

package mariadb

import (
	"context"
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
)

// LetGo stops managing a primary, whether it is running or stopped. A mirror keeps its restart gate, because it may
// lack acknowledged commits and a manual start must not make it a primary.
//
// Commits are released before the gate is removed. A server that exits in between restarts read-only, which loses
// nothing.
func (e *Engine) LetGo(ctx context.Context) error {
	return e.turn.Call(ctx, "stop managing the server", func(ctx context.Context) error {
		if data, _ := e.inst.DataState(); data != engine.DataPresent {
			return nil
		}
		r, err := e.findServer()
		if err != nil {
			return err
		}
		primary := e.inst.ReadMeta().Role == instance.WasPrimary
		if r != nil {
			found, err := e.adminConn.QueryRow(ctx, "select "+sqlconn.ReadOnlyColumn)
			if err != nil {
				return err
			}
			primary = found["closed"] == "0"
		}
		if !primary {
			e.log.InfoContext(ctx, "the server is not a primary, so it keeps its restart gate")
			return nil
		}
		e.stopDeferred(ctx)
		if r != nil {
			if err := e.stopHolding(ctx, r); err != nil {
				return err
			}
		}
		if err := e.inst.RemoveGate(); err != nil {
			return err
		}
		if err := e.inst.RemoveMeta(); err != nil {
			return err
		}
		e.log.InfoContext(ctx, "the agent no longer manages the server", slog.Bool("running", r != nil))
		e.warnOfNextStart(ctx)
		return nil
	})
}

// warnOfNextStart logs what will change when the server starts with only the administrator's option files.
func (e *Engine) warnOfNextStart(ctx context.Context) {
	set, err := e.inst.ReadOptions(ctx)
	if err != nil {
		e.log.WarnContext(ctx, "the server could not start again", slog.Any("error", err))
		return
	}
	if _, found := set["log_bin"]; !found {
		e.log.WarnContext(ctx, "the option files do not set log_bin; the next start disables the binary log")
	}
	if bound := set["bind_address"]; !conf.ListensOn(ctx, e.cfg, bound) {
		e.log.WarnContext(ctx, "the option files set a different bind_address, which applies at the next start",
			slog.String("bind_address", bound), slog.String("now", e.cfg.Listen))
	}
	if port := set["port"]; port != conf.Port(e.cfg) && (port != "" || conf.Port(e.cfg) != "3306") {
		e.log.WarnContext(ctx, "the option files set a different port, which applies at the next start",
			slog.String("port", port), slog.String("now", e.cfg.Listen))
	}
}
