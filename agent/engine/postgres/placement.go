//go:build linux

package postgres

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
)

// Placement implements [engine.Placer].
func (e *Engine) Placement() (engine.Placement, bool) {
	e.mu.Lock()
	r := e.current
	e.mu.Unlock()
	if r == nil {
		return engine.Placement{}, false
	}
	return engine.Placement{PID: r.PID, Dirs: e.inst.DataDirs()}, true
}

// ListDirs implements [engine.DirLister].
func (e *Engine) ListDirs(context.Context) engine.Dirs {
	wal := e.inst.Path("pg_wal") // It may also be a mount point.
	dirs := engine.Dirs{Essential: []string{e.cfg.DataDir, cmp.Or(instance.LinkTarget(wal), wal)}}
	links, _ := instance.OwnTablespaces(e.cfg.DataDir) // A damaged copy is reported elsewhere.
	for _, oid := range slices.Sorted(maps.Keys(links)) {
		if target := instance.LinkTarget(e.inst.Path("pg_tblspc/" + oid)); target != "" {
			dirs.Tablespaces = append(dirs.Tablespaces, target)
		}
	}
	return dirs
}
