//go:build linux

package mariadb

import "github.com/witnessd/witnessd/agent/engine"

// Placement implements [engine.Placer].
func (e *Engine) Placement() (engine.Placement, bool) {
	r := e.lastRun()
	if r == nil {
		return engine.Placement{}, false
	}
	return engine.Placement{PID: r.PID, Dirs: []string{e.cfg.DataDir}}, true
}
