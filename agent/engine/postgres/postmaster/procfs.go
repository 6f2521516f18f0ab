//go:build linux

package postmaster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/process"
)

// InDataDir reports whether a process belongs to the instance. Every server process, even an orphan, has the data
// directory as its working directory.
func InDataDir(pid int, dataDir string) bool {
	proc := "/proc/" + strconv.Itoa(pid)
	exe, err := os.Readlink(proc + "/exe")
	if err != nil || filepath.Base(strings.TrimSuffix(exe, " (deleted)")) != "postgres" {
		return false
	}
	return process.WorksIn(pid, dataDir)
}

// Processes holds the live processes of an instance.
type Processes struct {
	Masters  []process.Process // postmasters, and servers that run without one
	Children []process.Process
}

// All returns the postmasters and their children.
func (f Processes) All() []process.Process { return append(slices.Clip(f.Masters), f.Children...) }

// Orphans are children that outlived their postmaster.
func (f Processes) Orphans() []process.Process {
	alive := map[int]bool{}
	for _, p := range f.All() {
		alive[p.PID] = true
	}
	return slices.DeleteFunc(slices.Clone(f.Children), func(p process.Process) bool { return alive[p.Parent] })
}

// ServerProcesses finds all living processes of the instance.
func ServerProcesses(dataDir string) (Processes, error) {
	proc, err := os.Open("/proc")
	if err != nil {
		return Processes{}, fmt.Errorf("list processes: %w", err)
	}
	defer proc.Close()
	names, err := proc.Readdirnames(-1)
	if err != nil {
		return Processes{}, fmt.Errorf("list processes: %w", err)
	}
	var all []process.Process
	mine := map[int]bool{}
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil || !InDataDir(pid, dataDir) {
			continue
		}
		p, err := process.Read(pid)
		if err != nil || p.Dead() {
			continue
		}
		mine[pid] = true
		all = append(all, p)
	}
	var f Processes
	for _, p := range all {
		// Reading a title accesses the process's memory, which is slow while it is busy.
		if mine[p.Parent] || hasChildTitle(p.PID) {
			f.Children = append(f.Children, p)
		} else {
			f.Masters = append(f.Masters, p)
		}
	}
	return f.withoutUpgrade(), nil
}

// KillOrphans kills processes that outlived their postmaster. It returns when none can run any more, and busy is false.
func KillOrphans(ctx context.Context, dataDir string, busy func() bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, 5*time.Second, errors.New("server processes did not exit"))
	defer cancel()
	for {
		found, err := ServerProcesses(dataDir)
		if err != nil {
			return err
		}
		left := found.Orphans()
		if len(left) == 0 && !busy() {
			return nil
		}
		for _, p := range left {
			if err := p.Signal(unix.SIGKILL); err != nil {
				return err
			}
		}
		if err := Pause(ctx); err != nil {
			return fmt.Errorf("kill %d processes that outlived their server: %w", len(left), err)
		}
	}
}

// TerminatePendingLogins ends a postmaster's children that still wait for a client's first message, and so have no
// title yet. A server does not exit before them, and the fence may have cut those clients off. It is best effort.
func TerminatePendingLogins(dataDir string, postmaster int) {
	found, _ := ServerProcesses(dataDir)
	for _, p := range found.Children {
		if p.Parent == postmaster && !hasChildTitle(p.PID) {
			_ = p.Signal(unix.SIGTERM)
		}
	}
}

// withoutUpgrade leaves out pg_upgrade's server and its children.
func (f Processes) withoutUpgrade() Processes {
	i := slices.IndexFunc(f.Masters, func(p process.Process) bool { return StartedByUpgrade(p.PID) })
	if i < 0 {
		return f
	}
	upgrade := f.Masters[i].PID
	return Processes{
		Masters:  slices.Delete(f.Masters, i, i+1),
		Children: slices.DeleteFunc(f.Children, func(p process.Process) bool { return p.Parent == upgrade }),
	}
}

// hasChildTitle reports whether a process is a postmaster's child, even an orphaned one. Only children have a
// title that starts with "postgres: ".
func hasChildTitle(pid int) bool {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	return err == nil && bytes.HasPrefix(line, []byte("postgres: "))
}

// PollInterval is the polling interval for conditions that have no event.
const PollInterval = 2 * time.Millisecond
