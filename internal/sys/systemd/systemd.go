package systemd

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/prometheus/procfs"
)

// This file distinguishes a host shutdown from an agent restart, sets the stop order of the agent's unit,
// moves the databases out of its cgroup, and keeps files open across a restart.
//
// It runs systemctl and systemd-run instead of using D-Bus. They ship with systemd, and as root they work without
// the bus, which a shutdown may already have stopped.

// Manager is the service manager that has started the agent.
type Manager struct {
	unit string // of the agent
	pid  int    // of the agent
	root string // holds /proc and /sys
	run  func(ctx context.Context, program string, args ...string) (string, error)
}

// Find returns the manager; ok is false unless this process is the main process of a system service.
func Find() (m Manager, ok bool) {
	if !isBooted() || os.Getppid() != 1 {
		return Manager{}, false
	}
	unit, err := UnitOf(os.Getpid())
	return Manager{unit: unit, pid: os.Getpid(), root: "/", run: run}, err == nil && strings.HasSuffix(unit, ".service")
}

// isBooted reports whether systemd is the host's init system.
func isBooted() bool {
	_, err := os.Stat("/run/systemd/system")
	return err == nil
}

// unitPrefix begins the names of the transient units that belong to the agent's.
func (m Manager) unitPrefix() string {
	return strings.TrimSuffix(strings.ReplaceAll(m.unit, "@", "-"), ".service")
}

// run returns the standard output, even on error.
func run(ctx context.Context, program string, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, program, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %s", err, strings.TrimSpace(string(exit.Stderr)))
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", program, err)
	}
	return strings.TrimSpace(string(out)), err
}

// ShuttingDown reports whether the host is being powered off or rebooted.
func (m Manager) ShuttingDown(ctx context.Context) (bool, error) {
	state, err := m.run(ctx, "systemctl", "is-system-running") // its exit status is 1 for every state but "running"
	if state == "" && err != nil {
		return false, fmt.Errorf("check whether the host is shutting down: %w", err)
	}
	return state == "stopping", nil
}

// UnitOf returns the unit that a process runs in.
func UnitOf(pid int) (string, error) {
	var groups []procfs.Cgroup
	p, err := procfs.NewProc(pid)
	if err == nil {
		groups, err = p.Cgroups()
	}
	if err != nil {
		return "", fmt.Errorf("find the unit of process %d: %w", pid, err)
	}
	if unit := unitIn(groups); unit != "" {
		return unit, nil
	}
	return "", fmt.Errorf("process %d is not in a systemd unit", pid)
}

// unitIn returns the first group below the slices, which is the unit. Deeper groups are its own.
func unitIn(groups []procfs.Cgroup) string {
	for _, group := range groups {
		if len(group.Controllers) > 0 && !slices.Contains(group.Controllers, "name=systemd") {
			continue
		}
		for name := range strings.SplitSeq(group.Path, "/") {
			if strings.HasSuffix(name, ".service") || strings.HasSuffix(name, ".scope") {
				return name
			}
		}
	}
	return ""
}

// StopFirst makes a shutdown stop this process's unit before another unit, and before the file systems of dirs
// are unmounted. It is idempotent and lasts until the next boot.
//
// It starts a transient unit that is ordered between the two. After= in the agent's own unit would have to list
// every possible database unit, and would delay an agent restart beyond its lease whenever that unit has a job.
func (m Manager) StopFirst(ctx context.Context, unit string, dirs []string) error {
	properties := []string{"Type=oneshot", "RemainAfterExit=yes", "Before=" + m.unit}
	for _, dir := range dirs {
		properties = append(properties, `RequiresMountsFor="`+strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(dir)+`"`)
	}
	// The scope has its own order. Naming it would keep it loaded after its last process, and it could not start again.
	if unit != m.unit && unit != m.Scope() {
		before, err := m.run(ctx, "systemctl", "show", "--value", "--property=Before", m.unit)
		if err != nil {
			return fmt.Errorf("read the order of %s: %w", m.unit, err)
		}
		if slices.Contains(strings.Fields(before), unit) { // systemd would break the cycle by skipping one of the stops
			return fmt.Errorf("%s is ordered after %s, so a shutdown stops it first; remove that ordering", unit, m.unit)
		}
		properties = append(properties, "After="+unit)
	}
	sum := sha256.Sum256([]byte(strings.Join(properties, "\n")))
	name := fmt.Sprintf("%s-order-%x.service", m.unitPrefix(), sum[:4])
	if state, _ := m.run(ctx, "systemctl", "is-active", name); state == "active" {
		return nil
	}
	args := []string{"--quiet", "--collect", "--unit=" + name, "--description=Stop order of " + m.unit}
	for _, p := range properties {
		args = append(args, "--property="+p)
	}
	if _, err := m.run(ctx, "systemd-run", append(args, "true")...); err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	return nil
}
