package service

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/witnessd/witnessd/agent/engine/process"
)

// processes are the running processes of an instance.
//
// SQL Server on Linux is two processes. The one that was started is a watchdog; it forks the database engine, and
// after a crash it stays to collect a dump.
type processes struct {
	main process.Process // the process that was started; its PID is 0 if the instance does not run
	all  []process.Process
}

// engineProcess returns the oldest process that runs the same program as its parent. It must have several
// threads, which distinguishes it from a subshell and from a fork that is about to run another program.
func (ps processes) engineProcess() (process.Process, bool) {
	for _, p := range ps.all {
		if !hasPID(ps.all, p.Parent) {
			continue
		}
		if name := programName(p.PID); name == "" || name != programName(p.Parent) {
			continue
		}
		if threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", p.PID)); len(threads) > 1 {
			return p, true
		}
	}
	return process.Process{}, false
}

// commandLine returns a process's arguments, each followed by a zero byte; nothing if the process has exited.
func commandLine(pid int) []byte {
	line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return line
}

// programName returns the base name of a process's first argument; "" if the process has exited.
func programName(pid int) string {
	first, _, _ := bytes.Cut(commandLine(pid), []byte{0})
	if len(first) == 0 {
		return ""
	}
	return filepath.Base(string(first))
}

func hasPID(list []process.Process, pid int) bool {
	return slices.ContainsFunc(list, func(p process.Process) bool { return p.PID == pid })
}

// firstRoot returns the oldest process whose parent is not in the list; the zero value if the list is empty.
func firstRoot(list []process.Process) process.Process {
	for _, p := range list {
		if !hasPID(list, p.Parent) {
			return p
		}
	}
	return process.Process{}
}

// liveProcesses reads the processes that have not exited, oldest first. PIDs wrap around, so they do not give the
// order.
func liveProcesses(pids []int) []process.Process {
	var list []process.Process
	for _, pid := range pids {
		if p, err := process.Read(pid); err == nil && !p.Dead() && !hasPID(list, pid) {
			list = append(list, p)
		}
	}
	slices.SortFunc(list, func(a, b process.Process) int {
		return cmp.Or(cmp.Compare(a.Started, b.Started), cmp.Compare(a.PID, b.PID))
	})
	return list
}

func listPIDs() ([]int, error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	var pids []int
	for _, entry := range entries {
		if pid, err := strconv.Atoi(entry.Name()); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids, nil
}

// withDescendants adds children, their children and so on. After an error the result is the list as it was given.
func withDescendants(list []process.Process) ([]process.Process, error) {
	if len(list) == 0 {
		return nil, nil
	}
	pids, err := listPIDs()
	children := map[int][]process.Process{}
	for _, pid := range pids {
		if p, err := process.Read(pid); err == nil && !p.Dead() && !hasPID(list, pid) {
			children[p.Parent] = append(children[p.Parent], p)
		}
	}
	list = slices.Clone(list)
	for i := 0; i < len(list); i++ {
		list = append(list, children[list[i].PID]...)
		delete(children, list[i].PID)
	}
	return list, err
}
