//go:build linux

package postgres

import (
	"github.com/witnessd/witnessd/agent/engine"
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
