package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/testenv"
)

// The children of a host's cgroup, which stand for the units of systemd.
const agentGroup, databaseGroup = "agent", "database"

const (
	// quotaPeriod is the period of a CPU quota, in microseconds.
	quotaPeriod = 100_000
	// sortInterval is how soon a server that the agent has started moves to its own cgroup.
	sortInterval = 100 * time.Millisecond
)

// cgroup is a directory in the hierarchy of the CPU controller.
type cgroup struct {
	dir string
	v2  bool
}

// findCPUHierarchy returns the root of the hierarchy that has the CPU controller. If both versions are mounted, that is
// the one of version 1.
func findCPUHierarchy() (root cgroup, found bool) {
	mounts, _ := os.ReadFile("/proc/self/mounts")
	for line := range strings.Lines(string(mounts)) {
		switch f := strings.Fields(line); {
		case len(f) < 4:
		case f[2] == "cgroup" && slices.Contains(strings.Split(f[3], ","), "cpu"):
			return cgroup{dir: f[1]}, true
		case f[2] == "cgroup2" && !found:
			root, found = cgroup{dir: f[1], v2: true}, true
		}
	}
	return root, found
}

func (g cgroup) child(name string) cgroup { return cgroup{filepath.Join(g.dir, name), g.v2} }

func (g cgroup) write(file, value string) error {
	return os.WriteFile(filepath.Join(g.dir, file), []byte(value), 0o644)
}

// addChild creates a cgroup that has the CPU controller.
func (g cgroup) addChild(name string) error {
	if g.v2 {
		if err := g.write("cgroup.subtree_control", "+cpu"); err != nil {
			return fmt.Errorf("enable the CPU controller (in a container, its root cgroup must have no process): %w", err)
		}
	}
	return os.Mkdir(g.child(name).dir, 0o755)
}

// setQuota limits the cgroup to a percentage of one core; 0: no limit.
func (g cgroup) setQuota(percent int) error {
	quota := strconv.Itoa(quotaPeriod * percent / 100)
	switch {
	case g.v2 && percent == 0:
		return g.write("cpu.max", "max")
	case g.v2:
		return g.write("cpu.max", fmt.Sprint(quota, " ", quotaPeriod))
	case percent == 0:
		return g.write("cpu.cfs_quota_us", "-1")
	}
	return errors.Join(g.write("cpu.cfs_period_us", strconv.Itoa(quotaPeriod)), g.write("cpu.cfs_quota_us", quota))
}

func (g cgroup) listPIDs() (pids []int) {
	text, _ := os.ReadFile(filepath.Join(g.dir, "cgroup.procs")) // a missing cgroup has none
	for word := range strings.FieldsSeq(string(text)) {
		if pid, err := strconv.Atoi(word); err == nil && pid > 0 { // 0 is a process of another PID namespace
			pids = append(pids, pid)
		}
	}
	return pids
}

// removeHost kills the processes of a host's cgroup, and removes it.
func (g cgroup) removeHost() error {
	return testenv.Poll(context.Background(), 30*time.Second, func() error {
		for _, one := range []cgroup{g.child(agentGroup), g.child(databaseGroup), g} {
			killAll(one.listPIDs)
			if err := os.Remove(one.dir); err != nil && !errors.Is(err, os.ErrNotExist) {
				return fmt.Errorf("remove a cgroup: %w", err)
			}
		}
		return nil
	})
}

// hostCPU is a host's share of the CPU. However many processes the host runs, together they weigh only as much as one
// witness node or the clients. Within the host, agent and database weigh the same. A nil hostCPU does nothing.
type hostCPU struct {
	cgroup
	stopSorting context.CancelFunc
}

// addCgroups creates the host's cgroups, if the options ask for them. They are at the top of the hierarchy, because
// version 2 gives no controller to the children of any other cgroup that has processes, such as the caller's.
func (h *Host) addCgroups() error {
	if !h.fleet.opts.Cgroups {
		return nil
	}
	root, found := findCPUHierarchy()
	if !found || h.space == nil {
		return errors.New("Options.Cgroups requires Namespaces, and a mounted cgroup file system")
	}
	ctx, cancel := context.WithCancel(context.Background())
	h.cpu = &hostCPU{root.child(h.space.name), cancel}
	go h.cpu.sortProcesses(ctx)
	if err := root.addChild(h.space.name); err != nil {
		return fmt.Errorf("create the cgroup of %s: %w", h.Name, err)
	}
	return errors.Join(h.cpu.addChild(agentGroup), h.cpu.addChild(databaseGroup))
}

// sortProcesses moves database servers out of the agent's cgroup, since the lab has no systemd to start them elsewhere.
func (c *hostCPU) sortProcesses(ctx context.Context) {
	for clock.Sleep(ctx, sortInterval) == nil {
		for _, pid := range c.child(agentGroup).listPIDs() {
			if name := filepath.Base(executableOf(pid)); name == "postgres" || name == "mariadbd" {
				_ = c.child(databaseGroup).write("cgroup.procs", strconv.Itoa(pid)) // it may have exited
			}
		}
	}
}

// wrapper returns the start of a command line that runs its rest in one of the host's cgroups.
func (c *hostCPU) wrapper(group string) []string {
	if c == nil {
		return nil
	}
	return []string{"/bin/sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, c.child(group).dir}
}

func (c *hostCPU) close() error {
	if c == nil {
		return nil
	}
	c.stopSorting()
	return errors.Join(c.setQuota(0), c.removeHost())
}

// SetCPUQuota limits the whole host to a percentage of one core; 0: no limit. It needs [Options.Cgroups].
func (h *Host) SetCPUQuota(percent int) error {
	if h.cpu == nil {
		return errors.New("the host has no cgroup: start the fleet with Options.Cgroups")
	}
	return h.cpu.setQuota(percent)
}

// removeLeftCgroups removes the cgroups of fleets whose process has died.
func removeLeftCgroups() error {
	root, _ := findCPUHierarchy()
	entries, _ := os.ReadDir(root.dir) // a machine without cgroups has no leftovers
	for _, e := range entries {
		if !isLeftover(e.Name(), namespacePrefix) {
			continue
		}
		if err := root.child(e.Name()).removeHost(); err != nil {
			return fmt.Errorf("clean up after a dead fleet: %w", err)
		}
	}
	return nil
}
