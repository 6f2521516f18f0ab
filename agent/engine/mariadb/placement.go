//go:build linux

package mariadb

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
)

// Placement implements [engine.Placer].
func (e *Engine) Placement() (engine.Placement, bool) {
	r := e.lastRun()
	if r == nil {
		return engine.Placement{}, false
	}
	return engine.Placement{PID: r.PID, Dirs: []string{e.cfg.DataDir}}, true
}

// ListDirs implements [engine.DirLister].
func (e *Engine) ListDirs(ctx context.Context) engine.Dirs {
	l, _ := e.inst.ReadLayout(ctx) // Without the option files, the data directory is still known.
	return engine.Dirs{Essential: l.Dirs(), Tablespaces: l.TablespaceDirs()}
}
