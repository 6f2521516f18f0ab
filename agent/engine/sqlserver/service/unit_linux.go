package service

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/process"
)

// The unit and the program of Microsoft's package.
const (
	packagedUnit    = "mssql-server.service"
	packagedProgram = "sqlservr"
)

// unit is a systemd unit. It uses systemctl rather than D-Bus, because systemctl is always installed and an
// administrator can repeat the commands.
type unit struct {
	unit       string
	cgroupRoot string

	// systemd's last response. It is valid while that process runs, so a fence need not wait for systemctl.
	mu     sync.Mutex
	main   process.Process
	cgroup string
}

func (u *unit) name() string { return u.unit }

func systemctl(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return string(out), nil
}

// showUnit reads properties of a unit. Those that this version of systemd does not know are missing from the result.
func showUnit(ctx context.Context, name string, properties ...string) (map[string]string, error) {
	out, err := systemctl(ctx, "show", "--property="+strings.Join(properties, ","), "--", name)
	if err != nil {
		return nil, err
	}
	values := map[string]string{}
	for line := range strings.Lines(out) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			values[key] = value
		}
	}
	return values, nil
}

// findProcesses lists the unit's control group.
func (u *unit) findProcesses(ctx context.Context) (processes, error) {
	main, cgroup, err := u.mainProcess(ctx)
	if err != nil {
		return processes{}, err
	}
	pids, err := cgroupPIDs(u.cgroupRoot, cgroup)
	found := processes{main: main, all: liveProcesses(pids)}
	switch {
	case main.PID == 0:
		// An engine that has outlived its watchdog is the instance. A script that still compresses a dump is not.
		found.main = firstRoot(slices.DeleteFunc(slices.Clone(found.all), func(p process.Process) bool {
			return programName(p.PID) != packagedProgram
		}))
	case !hasPID(found.all, main.PID): // the control groups are not mounted where the agent can read them
		found.all, err = withDescendants(append(found.all, main))
	}
	return found, err
}

// mainProcess returns the unit's main process, with PID 0 if there is none, and its control group.
func (u *unit) mainProcess(ctx context.Context) (process.Process, string, error) {
	u.mu.Lock()
	main := u.main
	cgroup := u.cgroup
	u.mu.Unlock()
	if now := liveProcesses([]int{main.PID}); len(now) == 1 && now[0].Started == main.Started {
		return main, cgroup, nil
	}
	values, err := showUnit(ctx, u.unit, "MainPID", "ControlGroup")
	if err != nil {
		return process.Process{}, "", err
	}
	pid, err := strconv.Atoi(values["MainPID"])
	if err != nil {
		return process.Process{}, "", fmt.Errorf("systemd names %q as the main process of %s", values["MainPID"], u.unit)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.main = firstRoot(liveProcesses([]int{pid}))
	u.cgroup = values["ControlGroup"]
	return u.main, u.cgroup, nil
}

// cgroupPIDs lists the processes of a control group and of the groups below it. systemd's hierarchy is mounted at the
// root with cgroup v2, at systemd/ with v1, and at both systemd/ and unified/ in the hybrid layout.
func cgroupPIDs(root, cgroup string) ([]int, error) {
	if cgroup == "" {
		return nil, nil
	}
	var pids []int
	visit := func(path string, entry fs.DirEntry, err error) error {
		var raw []byte
		if err == nil && entry.Name() == "cgroup.procs" {
			raw, err = os.ReadFile(path)
		}
		for field := range strings.FieldsSeq(string(raw)) {
			if pid, err := strconv.Atoi(field); err == nil {
				pids = append(pids, pid)
			}
		}
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENODEV) {
			return nil // another layout, or the group has just been removed
		}
		return err
	}
	var errs []error
	for _, mount := range []string{"", "systemd", "unified"} {
		errs = append(errs, filepath.WalkDir(filepath.Join(root, mount, cgroup), visit))
	}
	return pids, errors.Join(errs...)
}

func (u *unit) start(ctx context.Context) error {
	// The unit's start limit counts the agent's starts too, and would leave the instance down after a few fences. The
	// command fails for a unit that systemd has unloaded, which has no count to reset.
	_, _ = systemctl(ctx, "reset-failed", u.unit)
	_, err := systemctl(ctx, "start", u.unit)
	return err
}

func (u *unit) stop(ctx context.Context) error {
	_, err := systemctl(ctx, "stop", u.unit)
	return err
}

// preventRestart puts a stop into systemd's queue: a unit that is being stopped is not restarted.
func (u *unit) preventRestart(ctx context.Context) error {
	_, err := systemctl(ctx, "stop", "--no-block", u.unit)
	return err
}

func (u *unit) checkStarts(ctx context.Context) ([]engine.Warning, error) {
	list, errUnit := unitWarnings(u.unit, func(name string) (map[string]string, error) {
		return showUnit(ctx, name, startProperties()...)
	})
	more, errCluster := pacemakerWarnings(ctx, pacemakerConfig, u.unit)
	return append(list, more...), errors.Join(errUnit, errCluster)
}
