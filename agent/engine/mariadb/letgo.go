//go:build linux

package mariadb

import (
	"context"
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine"
)

// LetGo gives a primary back to its administrator: one that runs, or one that does not run and was a primary when it
// last did. A copy is left as it is, gate and all: it may lack what its primary has acknowledged, and must not become
// a primary because somebody starts it.
//
// Commits go alone first, so that nobody waits for the mirror from here on; then the gate goes. A server that ends in
// between comes up as a copy, which loses nothing.
func (e *Engine) LetGo(ctx context.Context) error {
	return e.turn.Call(ctx, "let go", func(ctx context.Context) error {
		if data, _ := e.data(); data != engine.DataPresent {
			return nil
		}
		r, err := e.server()
		if err != nil {
			return err
		}
		primary := e.readNote().Role == wasPrimary
		if r != nil {
			found, err := e.acting.one(ctx, "select "+closedColumn)
			if err != nil {
				return err
			}
			primary = found["closed"] == "0"
		}
		if !primary {
			e.log.InfoContext(ctx, "no primary is here to be let go of; nothing was changed")
			return nil
		}
		e.stopDeferred(ctx)
		if r != nil {
			if err := e.stopHolding(ctx, r); err != nil {
				return err
			}
		}
		if err := e.removeGate(); err != nil {
			return err
		}
		if err := e.removeNote(); err != nil {
			return err
		}
		e.log.InfoContext(ctx, "let go: the server is its administrator's", slog.Bool("running", r != nil))
		e.warnOfNextStart(ctx)
		return nil
	})
}

// warnOfNextStart tells what a start by the administrator's option files alone would do otherwise.
func (e *Engine) warnOfNextStart(ctx context.Context) {
	set, err := e.adminSettings(ctx)
	if err != nil {
		e.log.WarnContext(ctx, "the server could not start again", slog.Any("error", err))
		return
	}
	if _, found := set["log_bin"]; !found {
		e.log.WarnContext(ctx, "from its next start on the server writes no binary log, as its option files say")
	}
	if port := set["port"]; port != e.cfg.port() && (port != "" || e.cfg.port() != "3306") {
		e.log.WarnContext(ctx, "from its next start on the server listens at the port that its option files say",
			slog.String("port", port), slog.String("now", e.cfg.Listen))
	}
}
