//go:build linux

package postgres

import (
	"errors"
	"io/fs"
	"log/slog"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// inspectExit cleans up after an unrequested exit and describes it.
func (e *Engine) inspectExit(how string) (ending string, stopped bool) {
	// A busy backend can outlive its postmaster and keep acknowledging commits. Kill it before reporting the exit.
	if err := e.killOrphans(); err != nil {
		e.log.Warn("could not kill an orphaned server process", slog.Any("error", err))
	}
	return how + "; see " + e.cfg.LogFile, postmaster.StoppedInOrder(e.cfg.DataDir)
}

func (e *Engine) killOrphans() error {
	found, err := postmaster.ServerProcesses(e.cfg.DataDir)
	for _, p := range found.Orphans() {
		err = errors.Join(err, p.Signal(unix.SIGKILL))
	}
	return err
}

// hasExited reports whether a run is over.
func (e *Engine) hasExited(r *postmaster.Run) bool {
	return e.watcher.Over(r.Run, postmaster.InDataDir(r.PID, e.cfg.DataDir))
}

// expectExit marks a run as stopped by the agent, unless it has already exited by itself. The agent fences after every
// exit, and the next start needs to know that the last one failed.
func (e *Engine) expectExit(r *postmaster.Run) {
	if !e.watcher.Ended(r.Run) {
		r.Asked.Store(true)
	}
}

// registerRun makes r the current run and watches it.
func (e *Engine) registerRun(r *postmaster.Run) {
	e.mu.Lock()
	e.current = r
	e.mu.Unlock()
	if e.turn.Fencing() {
		r.Asked.Store(true) // Fence finds it among the processes.
	}
	e.watcher.Watch(r.Run, e.inspectExit, func() {
		if r.Adopted.Load() {
			e.forgetAdopted()
		}
		if !r.Asked.Load() {
			e.log.Warn("server exited unexpectedly", slog.String("run", r.ID), slog.String("how", r.Ending))
		}
	})
}

// lastRun returns the latest server that the engine knows of, whether it still runs or not, or nil.
func (e *Engine) lastRun() *postmaster.Run {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.current
}

// currentRun returns the running server, or nil. It starts to watch a server that it did not know yet.
func (e *Engine) currentRun() (*postmaster.Run, error) {
	r, found, err := e.findRun()
	if found && !r.Adopted.Load() && filesys.Exists(e.inst.Path(postmaster.AdoptedFile)) {
		e.forgetAdopted()
	}
	return r, err
}

// findRun is currentRun without the cleanup after a finished run. found is true for a newly discovered server.
func (e *Engine) findRun() (r *postmaster.Run, found bool, err error) {
	e.adopting.Lock()
	defer e.adopting.Unlock()
	e.mu.Lock()
	r = e.current
	e.mu.Unlock()
	if r != nil && !e.hasExited(r) {
		e.readListeners(r)
		return r, false, nil
	}
	file, err := postmaster.ReadPidFile(e.cfg.DataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	if !postmaster.InDataDir(file.PID, e.cfg.DataDir) {
		return nil, false, nil // A file that a killed server left behind.
	}
	if postmaster.StartedByUpgrade(file.PID) {
		return nil, false, nil
	}
	adopted, err := postmaster.NewRun(file.PID, postmaster.StartedByAgent(file.PID, e.cfg.DataDir), nil)
	if err != nil && !errors.Is(err, unix.ESRCH) {
		return nil, false, err
	}
	if err != nil || !postmaster.InDataDir(file.PID, e.cfg.DataDir) {
		return nil, false, nil // It has exited in the meantime.
	}
	adopted.Adopted.Store(e.inst.WasAdopted(adopted))
	e.log.Info("running server found", slog.String("run", adopted.ID),
		slog.Bool("started_by_agent", adopted.Managed), slog.Bool("adopted", adopted.Adopted.Load()))
	e.readListeners(adopted)
	e.registerRun(adopted)
	e.inst.SaveEnvironment(adopted)
	e.inst.SaveMounts()
	return adopted, true, nil
}

// readListeners records the addresses of a server that was found running, once it has bound them all.
func (e *Engine) readListeners(r *postmaster.Run) {
	if r.Own || r.Listeners.Load() != nil {
		return
	}
	if file, err := postmaster.ReadPidFile(e.cfg.DataDir); err == nil && file.State != "" {
		if addresses := process.Listeners(r.PID); postmaster.InDataDir(r.PID, e.cfg.DataDir) {
			r.Listeners.Store(&addresses)
		}
	}
}

// ListenAddresses returns the addresses of a server that this engine did not start, for the fence. It does not block.
func (e *Engine) ListenAddresses() []netip.Addr {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.current == nil || e.current.Listeners.Load() == nil {
		return nil
	}
	return *e.current.Listeners.Load()
}

// stopTimeout is how long a clean stop may take before the server is killed, if the caller sets no limit.
const stopTimeout = 30 * time.Second
