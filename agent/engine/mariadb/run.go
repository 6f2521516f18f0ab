//go:build linux

package mariadb

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// serves reports whether a process is a MariaDB server whose working directory is dataDir. It reads only /proc, never
// a disk that may hang.
func serves(pid int, dataDir string) bool {
	proc := "/proc/" + strconv.Itoa(pid)
	exe, err := os.Readlink(proc + "/exe")
	if err != nil {
		return false
	}
	switch filepath.Base(strings.TrimSuffix(exe, " (deleted)")) {
	case serverProgram, "mysqld":
	default:
		return false
	}
	cwd, err := os.Readlink(proc + "/cwd")
	return err == nil && cwd == dataDir
}

// servers returns the live server processes for dataDir. A second one can exist only briefly, because it cannot lock
// the data.
func servers(dataDir string) ([]process.Process, error) {
	proc, err := os.Open("/proc")
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	defer proc.Close()
	names, err := proc.Readdirnames(-1)
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	var found []process.Process
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil || !serves(pid, dataDir) {
			continue
		}
		if p, err := process.Read(pid); err == nil && !p.Dead() {
			found = append(found, p)
		}
	}
	return found, nil
}

// server returns the running server, or nil. It starts watching a server that an earlier agent or a user started.
func (e *Engine) server() (*process.Run, error) {
	e.finding.Lock()
	defer e.finding.Unlock()
	if r := e.known(); r != nil && !e.watcher.Over(r, serves(r.PID, e.cfg.DataDir)) {
		return r, nil
	}
	found, err := servers(e.cfg.DataDir)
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
	if !serves(r.PID, e.cfg.DataDir) {
		return nil, r.Release()
	}
	e.log.Info("running server found", slog.String("run", r.ID))
	e.register(r)
	return r, nil
}

// known returns the most recent run, which may have exited.
func (e *Engine) known() *process.Run {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.current
}

// register makes r the current run and watches it.
func (e *Engine) register(r *process.Run) {
	e.mu.Lock()
	e.current = r
	e.mu.Unlock()
	if e.turn.Fencing() {
		r.Asked.Store(true) // Fence finds it among the processes.
	}
	e.watcher.Watch(r, func(how string) (string, bool) {
		return how + "; see " + e.cfg.LogFile, e.stoppedInOrder()
	}, func() {
		if !r.Asked.Load() {
			e.log.Warn("server exited unexpectedly", slog.String("run", r.ID), slog.String("how", r.Ending),
				slog.Bool("stopped", r.Stopped))
		}
	})
}
