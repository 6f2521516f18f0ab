//go:build linux

package mariadb

import (
	"context"
	"errors"
	"log/slog"
	"os"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/process"
)

// findServer returns the running server, or nil. It starts watching a server that an earlier agent or a user started.
func (e *Engine) findServer() (*process.Run, error) {
	e.runMu.Lock()
	defer e.runMu.Unlock()
	if r := e.lastRun(); r != nil && !e.watcher.Over(r, instance.IsServer(r.PID, e.cfg.DataDir)) {
		return r, nil
	}
	found, err := instance.FindServers(e.cfg.DataDir)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	r, err := process.NewRun(found[0].PID, nil)
	if errors.Is(err, unix.ESRCH) || errors.Is(err, os.ErrNotExist) {
		return nil, nil // It has exited in the meantime.
	}
	if err != nil {
		return nil, err
	}
	if !instance.IsServer(r.PID, e.cfg.DataDir) {
		return nil, r.Release()
	}
	e.addresses.Store(process.Listeners(r.PID)) // It may refuse the agent's login.
	e.log.Info("running server found", slog.String("run", r.ID))
	e.watchRun(r)
	return r, nil
}

// lastRun returns the most recent run, which may have exited.
func (e *Engine) lastRun() *process.Run {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.current
}

// watchRun makes r the current run and watches it.
func (e *Engine) watchRun(r *process.Run) {
	e.mu.Lock()
	e.current = r
	e.mu.Unlock()
	if e.turn.Fencing() {
		r.Asked.Store(true) // Fence finds it among the processes.
	}
	e.watcher.Watch(r, func(how string) (string, bool) {
		return how + "; see " + e.inst.LogFile(), e.stoppedCleanly()
	}, func() {
		if !r.Asked.Load() {
			e.log.Warn("server exited unexpectedly", slog.String("run", r.ID), slog.String("how", r.Ending),
				slog.Bool("stopped", r.Stopped))
		}
		e.startSync(context.Background()) //nolint:forbidigo // An exit belongs to no call.
	})
}
