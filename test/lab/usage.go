package lab

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// Usage is the cumulative CPU time of a host's processes and the agent's memory.
type Usage struct {
	Agent    time.Duration
	Children time.Duration // the agent's exited children
	Database time.Duration // all its processes, including exited ones
	Resident int           // the agent's bytes
}

// Usage reads the host's current resource usage.
func (h *Host) Usage() (Usage, error) {
	var u Usage
	pid := h.agentProcess().cmd.Process.Pid
	var err error
	if u.Agent, u.Children, err = CPUTime(pid); err != nil {
		return u, err
	}
	if u.Resident, _, err = Memory(pid); err != nil {
		return u, err
	}
	server, err := h.engine.serverPID()
	if err != nil {
		return u, err
	}
	_, ended, err := CPUTime(server)
	u.Database = ended
	for _, pid := range h.databasePids() {
		if own, _, err := CPUTime(pid); err == nil { // a process that just exited is counted by the next call
			u.Database += own
		}
	}
	return u, err
}

// tick is the unit of /proc/PID/stat, the same on every Linux that Go runs on.
const tick = 10 * time.Millisecond

// CPUTime returns the CPU time of a process and of its exited children.
func CPUTime(pid int) (own, ended time.Duration, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, 0, err
	}
	_, after, _ := strings.Cut(string(text), ") ") // the name may hold anything
	fields := strings.Fields(after)
	if len(fields) < 15 {
		return 0, 0, fmt.Errorf("/proc/%d/stat: %q", pid, text)
	}
	var times [4]time.Duration // user, system; the same for exited children
	for i := range times {
		n, err := strconv.ParseInt(fields[11+i], 10, 64)
		if err != nil {
			return 0, 0, fmt.Errorf("/proc/%d/stat: %w", pid, err)
		}
		times[i] = time.Duration(n) * tick
	}
	return times[0] + times[1], times[2] + times[3], nil
}

// Memory returns the resident and anonymous memory of a process, in bytes.
func Memory(pid int) (resident, anonymous int, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return 0, 0, err
	}
	var size, files int
	if _, err := fmt.Sscan(string(text), &size, &resident, &files); err != nil {
		return 0, 0, fmt.Errorf("/proc/%d/statm: %w", pid, err)
	}
	page := os.Getpagesize()
	return resident * page, (resident - files) * page, nil
}
