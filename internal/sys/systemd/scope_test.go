package systemd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const agentDir = "/system.slice/witness-agent.service"

// newFakeHost returns a manager whose agent is process 7, on a host with these files and this output of systemctl.
func newFakeHost(t *testing.T, shown string, files map[string]string) Manager {
	t.Helper()
	m := Manager{unit: "witness-agent.service", pid: 7, root: t.TempDir()}
	m.run = func(context.Context, string, ...string) (string, error) { return shown, nil }
	for name, text := range files {
		name = filepath.Join(m.root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

func TestWorkloadIsWhatOtherUsersRun(t *testing.T) {
	m := newFakeHost(t, "", map[string]string{
		"proc/7/cgroup": "4:memory:/\n3:cpu,cpuacct:" + agentDir + "\n1:name=systemd:" + agentDir + "\n0::" + agentDir + "\n",
		"proc/7/status": "Name:\twitness-agent\nUid:\t0\t0\t0\t0\n",
		"proc/8/status": "Name:\thook\nUid:\t0\t0\t0\t0\n",
		"proc/9/status": "Name:\tpostgres\nUid:\t26\t26\t26\t26\n",

		"sys/fs/cgroup/memory/cgroup.procs":                      "1\n7\n",
		"sys/fs/cgroup/cpu,cpuacct" + agentDir + "/cgroup.procs": "7\n9\n",
		"sys/fs/cgroup/systemd" + agentDir + "/cgroup.procs":     "7\n8\n9\n10\n", // 10 has exited
		"sys/fs/cgroup/unified" + agentDir + "/cgroup.procs":     "7\n",
	})
	groups, err := m.findCgroups()
	if err != nil || len(groups) != 3 {
		t.Fatalf("cgroups %q, %v", groups, err)
	}
	if pids, err := m.listWorkload(groups...); err != nil || !slices.Equal(pids, []string{"9"}) {
		t.Errorf("workload %q, %v", pids, err)
	}
}

func TestScopeProperties(t *testing.T) {
	const shipped = "Slice=db.slice\nTasksMax=infinity\nMemoryMax=infinity\nIOWeight=[not set]\nAllowedCPUs=\n" +
		"RestrictNetworkInterfaces=~\n"
	got, err := newFakeHost(t, shipped, nil).readScopeProperties(t.Context())
	for _, want := range []string{"Slice=db.slice", "TasksMax=infinity", "DefaultDependencies=no"} {
		if err != nil || !slices.Contains(got, want) {
			t.Errorf("no %s in %q: %v", want, got, err)
		}
	}
	for _, limit := range []string{"MemoryHigh=1073741824", "CPUQuotaPerSecUSec=500ms", "IPAddressDeny=0.0.0.0/0"} {
		_, err := newFakeHost(t, shipped+limit, nil).readScopeProperties(t.Context())
		if !errors.Is(err, ErrLimited) || !strings.Contains(err.Error(), limit) {
			t.Errorf("%s: %v", limit, err)
		}
	}
}

func TestSeparationNeedsCPUController(t *testing.T) {
	for file, want := range map[string]error{"cpu.weight": nil, "cpu.stat": ErrNoCPUController} {
		m := newFakeHost(t, "", map[string]string{
			"proc/7/cgroup": "0::" + agentDir + "\n",

			"sys/fs/cgroup" + agentDir + "/cgroup.procs": "7\n",
			"sys/fs/cgroup" + agentDir + "/" + file:      "",
		})
		if err := m.CheckSeparation(t.Context()); !errors.Is(err, want) {
			t.Errorf("with %s: got %v, want %v", file, err, want)
		}
	}
}

func TestStopOrderDoesNotKeepTheScopeLoaded(t *testing.T) {
	m := newFakeHost(t, "", nil)
	var commands string
	m.run = func(_ context.Context, program string, args ...string) (string, error) {
		commands += program + " " + strings.Join(args, " ") + "\n"
		return "", nil
	}
	err := m.StopFirst(t.Context(), m.Scope(), []string{"/data"})
	if err != nil || strings.Contains(commands, m.Scope()) || !strings.Contains(commands, "RequiresMountsFor") {
		t.Errorf("error %v after:\n%s", err, commands)
	}
}
