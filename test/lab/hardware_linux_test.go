package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/blockdev"
)

// The fields of a block device's stat file, which are also those of /proc/diskstats.
const statWrites, statInFlight, statBusyMillis = 4, 8, 9

func readDiskStat(t *testing.T, d *disk, field int) int {
	t.Helper()
	text, err := os.ReadFile("/sys/block/" + filepath.Base(d.device.Path) + "/stat")
	must(t, err)
	n, err := strconv.Atoi(strings.Fields(string(text))[field])
	must(t, err)
	return n
}

// TestHardware slows and hangs a disk, throttles a host, and then ends the lab without a repair.
func TestHardware(t *testing.T) {
	requireRoot(t)
	l, err := StartLab(t.Context(), Spec{Options: Options{
		Engine: "demo", Nodes: 1, Namespaces: true, EmulatedDisks: true, Cgroups: true,
	}})
	must(t, err)
	h, isFinished := l.Pair.Hosts[0], false
	defer func() {
		if !isFinished {
			l.Close()
		}
	}()

	must(t, h.SetDiskSpeed(blockdev.Speed{IOPS: 10}))
	began, busy := time.Now(), readDiskStat(t, h.disk, statBusyMillis)
	for range 5 {
		must(t, h.disk.writeBlock("slow"))
	}
	took, busy := time.Since(began), readDiskStat(t, h.disk, statBusyMillis)-busy
	if took < 400*time.Millisecond || busy < 400 {
		t.Errorf("five synced writes at 10 IOPS took %v, and the kernel saw the disk busy for %d ms", took, busy)
	}

	must(t, h.SetDiskSpeed(blockdev.Speed{Hung: true}))
	time.Sleep(200 * time.Millisecond)
	writer, err := startProcess(program{space: h.space, log: os.DevNull, path: "dd", args: []string{
		"if=/dev/zero", "of=" + filepath.Join(h.disk.at, "hung"), "count=1", "conv=fsync",
	}})
	must(t, err)
	await(t, "a request in flight", func() bool { return readDiskStat(t, h.disk, statInFlight) > 0 })
	writes := readDiskStat(t, h.disk, statWrites)
	select {
	case <-writer.done:
		t.Error("a write to a hung disk has returned")
	case <-time.After(time.Second):
	}
	if n := readDiskStat(t, h.disk, statWrites) - writes; n > 0 {
		t.Errorf("a hung disk has completed %d writes", n)
	}

	if !slices.Contains(h.cpu.child(agentGroup).listPIDs(), h.agentProcess().cmd.Process.Pid) {
		t.Error("the agent is not in its host's cgroup")
	}
	must(t, h.SetCPUQuota(5))
	spinner, err := startProcess(program{
		log: os.DevNull, before: h.cpu.wrapper(databaseGroup), path: "sh", args: []string{"-c", busyLoop},
	})
	must(t, err)
	time.Sleep(2 * time.Second)
	if used, _, err := CPUTime(spinner.cmd.Process.Pid); err != nil || used > 300*time.Millisecond {
		t.Errorf("with 5 %% of a core for 2 s, a busy loop has used %v: %v", used, err)
	}

	isFinished = true
	must(t, l.Finish())
	writer.wait()
	spinner.wait()
	for _, path := range []string{h.cpu.dir, l.Dir()} {
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s is left: %v", path, err)
		}
	}
	await(t, "the release of the loop device", func() bool {
		image, _ := os.ReadFile("/sys/block/" + filepath.Base(h.disk.device.Path) + "/loop/backing_file")
		return !strings.Contains(string(image), filepath.Base(h.disk.image))
	})
}

// TestCgroupFiles covers both versions, of which a machine has the CPU controller in only one.
func TestCgroupFiles(t *testing.T) {
	for v2, want := range map[bool]string{
		false: "cpu.cfs_period_us=100000 cpu.cfs_quota_us=8000 ",
		true:  "cgroup.subtree_control=+cpu cpu.max=8000 100000 ",
	} {
		g := cgroup{t.TempDir(), v2}
		must(t, errors.Join(g.addChild(agentGroup), g.setQuota(8)))
		files, err := filepath.Glob(g.dir + "/c*")
		must(t, err)
		var got strings.Builder
		for _, path := range files {
			value, err := os.ReadFile(path)
			must(t, err)
			fmt.Fprintf(&got, "%s=%s ", filepath.Base(path), value)
		}
		if got.String() != want {
			t.Errorf("got %q, want %q", &got, want)
		}
	}
}
