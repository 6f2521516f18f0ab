//go:build linux

package postgres

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// serves says whether a process belongs to the instance. Every process of a server keeps the data directory
// as its working directory, also one whose postmaster has died, and only the kernel's word for that is
// asked: no file of a disk that may hang.
func serves(pid int, dataDir string) bool {
	proc := "/proc/" + strconv.Itoa(pid)
	exe, err := os.Readlink(proc + "/exe")
	if err != nil || filepath.Base(strings.TrimSuffix(exe, " (deleted)")) != "postgres" {
		return false
	}
	cwd, err := os.Readlink(proc + "/cwd")
	return err == nil && cwd == dataDir
}

// family is the living processes of an instance.
type family struct {
	masters  []process.Process // postmasters, and servers that run without one
	children []process.Process
}

func (f family) all() []process.Process { return append(slices.Clip(f.masters), f.children...) }

// orphans are children that outlived their postmaster.
func (f family) orphans() []process.Process {
	alive := map[int]bool{}
	for _, p := range f.all() {
		alive[p.PID] = true
	}
	return slices.DeleteFunc(slices.Clone(f.children), func(p process.Process) bool { return alive[p.Parent] })
}

// serverProcesses finds all living processes of the instance.
func serverProcesses(dataDir string) (family, error) {
	proc, err := os.Open("/proc")
	if err != nil {
		return family{}, fmt.Errorf("list processes: %w", err)
	}
	defer proc.Close()
	names, err := proc.Readdirnames(-1)
	if err != nil {
		return family{}, fmt.Errorf("list processes: %w", err)
	}
	var all []process.Process
	mine := map[int]bool{}
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil || !serves(pid, dataDir) {
			continue
		}
		p, err := process.Read(pid)
		if err != nil || p.Dead() {
			continue
		}
		mine[pid] = true
		all = append(all, p)
	}
	var f family
	for _, p := range all {
		// A title is in the other process's memory, and slow to read while that is busy.
		if mine[p.Parent] || titled(p.PID) {
			f.children = append(f.children, p)
		} else {
			f.masters = append(f.masters, p)
		}
	}
	return f.withoutUpgrade(), nil
}

// withoutUpgrade leaves out pg_upgrade's server and its children.
func (f family) withoutUpgrade() family {
	i := slices.IndexFunc(f.masters, func(p process.Process) bool { return startedByUpgrade(p.PID) })
	if i < 0 {
		return f
	}
	upgrade := f.masters[i].PID
	return family{
		masters:  slices.Delete(f.masters, i, i+1),
		children: slices.DeleteFunc(f.children, func(p process.Process) bool { return p.Parent == upgrade }),
	}
}

// titled is true for a child of a postmaster, also after the postmaster's death: only children call
// themselves "postgres: something".
func titled(pid int) bool {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	return err == nil && bytes.HasPrefix(line, []byte("postgres: "))
}

// pollEvery is how often something that no event tells is looked at.
const pollEvery = 2 * time.Millisecond
