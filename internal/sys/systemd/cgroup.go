package systemd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// A cgroup is the directory of a unit in one hierarchy. There is one hierarchy with cgroup v2, and several with v1.
type cgroup string

// findCgroups returns the cgroups of the agent's unit. It omits the hierarchies in which the unit has none of its own.
func (m Manager) findCgroups() ([]cgroup, error) {
	text, err := os.ReadFile(filepath.Join(m.root, "proc", strconv.Itoa(m.pid), "cgroup"))
	if err != nil {
		return nil, fmt.Errorf("find the cgroups of %s: %w", m.unit, err)
	}
	var groups []cgroup
	for line := range strings.Lines(string(text)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) != 3 || filepath.Base(fields[2]) != m.unit {
			continue
		}
		mounts := []string{strings.TrimPrefix(fields[1], "name=")}
		if fields[1] == "" {
			mounts = append(mounts, "unified") // beside the hierarchies of v1
		}
		for _, mount := range mounts {
			if g := cgroup(filepath.Join(m.root, "sys/fs/cgroup", mount, fields[2])); g.exists() {
				groups = append(groups, g)
			}
		}
	}
	return groups, nil
}

func (g cgroup) file(name string) string { return filepath.Join(string(g), name) }

func (g cgroup) has(name string) bool {
	_, err := os.Stat(g.file(name))
	return err == nil
}

func (g cgroup) exists() bool { return g.has("cgroup.procs") }

// hasCPUWeight reports whether the scheduler treats the cgroup as one competitor. Otherwise each of its threads is one.
func (g cgroup) hasCPUWeight() bool { return g.has("cpu.weight") || g.has("cpu.shares") }

// sibling returns the cgroup of another unit of the same slice.
func (g cgroup) sibling(unit string) cgroup {
	return cgroup(filepath.Join(filepath.Dir(string(g)), unit))
}

// listWorkload returns the processes in the cgroups that do not run as the agent's user: the database servers and
// their tools. Hooks, and the process that fences after the agent's exit, stay with the agent.
func (m Manager) listWorkload(groups ...cgroup) ([]string, error) {
	agent := strconv.Itoa(m.pid)
	var pids []string
	for _, g := range groups {
		text, err := os.ReadFile(g.file("cgroup.procs"))
		if err != nil {
			return nil, fmt.Errorf("list the processes of %s: %w", m.unit, err)
		}
		pids = append(pids, strings.Fields(string(text))...)
	}
	slices.Sort(pids)
	pids = slices.DeleteFunc(slices.Compact(pids), func(pid string) bool { return pid == agent })
	if len(pids) == 0 {
		return nil, nil
	}
	own := m.readUser(agent)
	return slices.DeleteFunc(pids, func(pid string) bool {
		user := m.readUser(pid)
		return own == "" || user == "" || user == own
	}), nil
}

// readUser returns the real user ID of a process, or "" if it has exited.
func (m Manager) readUser(pid string) string {
	status, _ := os.ReadFile(filepath.Join(m.root, "proc", pid, "status"))
	_, ids, _ := strings.Cut(string(status), "\nUid:\t")
	user, _, _ := strings.Cut(ids, "\t")
	return user
}

// maxMovePasses bounds moveWorkload. A server's main process moves in the first pass, and the children that it has
// forked until then in the second.
const maxMovePasses = 8

// moveWorkload moves the workload between two cgroups of one hierarchy while it runs and forks.
func (m Manager) moveWorkload(ctx context.Context, from, to cgroup) error {
	for range maxMovePasses {
		pids, err := m.listWorkload(from)
		if err != nil || len(pids) == 0 {
			return err
		}
		if err := to.attach(ctx, pids); err != nil {
			return err
		}
	}
	return nil // What is left is exiting, or is found by the next check.
}

// attach moves processes into the cgroup, each with all of its threads.
func (g cgroup) attach(ctx context.Context, pids []string) error {
	procs, err := os.OpenFile(g.file("cgroup.procs"), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer procs.Close()
	for _, pid := range pids {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if _, err := procs.WriteString(pid + "\n"); err != nil && !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("process %s: %w", pid, err)
		}
	}
	return nil
}
