//go:build linux

package postgres

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// run is one run of the server: a postmaster, from its start to its end.
type run struct {
	*process.Run
	// managed is true if the server reads the run file: its commits can be held and released.
	managed bool
	// adopted is true if the agent governs the commits of a server that somebody else started (adopt.go); kept
	// are the other settings that it has given it, nil until they are first needed.
	adopted atomic.Bool
	// handedOver: it has closed its data, and the mirror has everything. It lets nobody in, and its archiver is to finish.
	handedOver atomic.Bool
	kept       []setting

	own     bool  // a child of this agent's, and not a process that an earlier one or somebody else started
	logFrom int64 // where the log of a child begins in the log file
}

// newRun takes hold of a living postmaster.
func newRun(pid int, managed bool, child *os.Process) (*run, error) {
	r, err := process.NewRun(pid, child)
	if err != nil {
		return nil, err
	}
	return &run{Run: r, managed: managed, own: child != nil}, nil
}

// inspect finishes the end of a run that nobody asked for, and says how it was.
func (e *Engine) inspect(how string) (ending string, stopped bool) {
	// A backend may outlive its postmaster for as long as its client keeps it busy, and acknowledge commits all the while.
	// The news that the server ended must be true when it is told.
	if err := e.killOrphans(); err != nil {
		e.log.Warn("orphan of a dead server not killed", slog.Any("error", err))
	}
	return how + "; see " + e.cfg.LogFile, stoppedInOrder(e.cfg.DataDir)
}

func (e *Engine) killOrphans() error {
	found, err := serverProcesses(e.cfg.DataDir)
	for _, p := range found.orphans() {
		err = errors.Join(err, p.Signal(unix.SIGKILL))
	}
	return err
}

// ended says whether a run is over.
func (e *Engine) ended(r *run) bool { return e.watcher.Over(r.Run, serves(r.PID, e.cfg.DataDir)) }

// register makes r the current run and watches it.
func (e *Engine) register(r *run) {
	e.mu.Lock()
	e.current = r
	e.mu.Unlock()
	if e.turn.Fencing() {
		r.Asked.Store(true) // Fence finds it among the processes.
	}
	e.watcher.Watch(r.Run, e.inspect, func() {
		if r.adopted.Load() {
			e.forgetAdopted()
		}
		if !r.Asked.Load() {
			e.log.Warn("server ended by itself", slog.String("run", r.ID), slog.String("how", r.Ending))
		}
	})
}

// server is the running server, or nil. One that the engine did not know of, started by an earlier agent or
// by somebody else, is watched from now on.
func (e *Engine) server() (*run, error) {
	r, found, err := e.find()
	if found && !r.adopted.Load() && exists(e.path(adoptedFile)) {
		e.forgetAdopted()
	}
	return r, err
}

// find is server without a look at what an ended run has left behind; found is true if the engine did not know
// of the run.
func (e *Engine) find() (r *run, found bool, err error) {
	e.adopting.Lock()
	defer e.adopting.Unlock()
	e.mu.Lock()
	r = e.current
	e.mu.Unlock()
	if r != nil && !e.ended(r) {
		return r, false, nil
	}
	file, err := readPidFile(e.cfg.DataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	if !serves(file.PID, e.cfg.DataDir) {
		return nil, false, nil // A file that a killed server left behind.
	}
	if startedByUpgrade(file.PID) {
		return nil, false, nil
	}
	adopted, err := newRun(file.PID, startedByAgent(file.PID, e.cfg.DataDir), nil)
	if err != nil && !errors.Is(err, unix.ESRCH) {
		return nil, false, err
	}
	if err != nil || !serves(file.PID, e.cfg.DataDir) {
		return nil, false, nil // It ended meanwhile.
	}
	adopted.adopted.Store(e.wasAdopted(adopted))
	e.log.Info("running server found", slog.String("run", adopted.ID),
		slog.Bool("started_by_agent", adopted.managed), slog.Bool("adopted", adopted.adopted.Load()))
	e.register(adopted)
	e.saveEnvironment(adopted)
	e.rememberPlace()
	return adopted, true, nil
}

// pidFile is what a postmaster says of itself in postmaster.pid.
type pidFile struct {
	PID       int
	port      uint16
	socketDir string
	shmID     int    // of its memory segment, -1 if not known
	state     string // "ready" if it accepts connections
}

func readPidFile(dataDir string) (pidFile, error) {
	text, err := os.ReadFile(filepath.Join(dataDir, "postmaster.pid"))
	if err != nil {
		return pidFile{}, fmt.Errorf("look for a running server: %w", err)
	}
	lines := strings.Split(string(text), "\n")
	pid, err := strconv.Atoi(strings.TrimSpace(lines[0]))
	if err != nil || pid <= 0 {
		// Just being written, or the leftover of a single-user server (a negative number).
		return pidFile{}, fmt.Errorf("look for a running server: postmaster.pid says %q: %w",
			lines[0], fs.ErrNotExist)
	}
	file := pidFile{PID: pid, shmID: -1}
	if len(lines) > 4 {
		port, _ := strconv.ParseUint(lines[3], 10, 16)
		file.port, file.socketDir = uint16(port), lines[4]
	}
	if len(lines) > 6 {
		if fields := strings.Fields(lines[6]); len(fields) == 2 {
			if id, err := strconv.Atoi(fields[1]); err == nil {
				file.shmID = id
			}
		}
	}
	if len(lines) > 7 {
		file.state = strings.TrimSpace(lines[7])
	}
	return file, nil
}

// stopPatience is how long a clean stop may take before the server is killed, if the caller sets no limit.
const stopPatience = 30 * time.Second
