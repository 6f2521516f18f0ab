package health

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// makeHost creates the kernel's files. A content that begins with "->" makes a link.
func makeHost(t *testing.T, files map[string]string) HostCounters {
	t.Helper()
	h := HostCounters{Root: t.TempDir()}
	// The agent is process 1. As in the kernel, the link is relative.
	if err := errors.Join(os.MkdirAll(h.Root+"/proc/1", 0o700), os.Symlink("1", h.Root+"/proc/self")); err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		err := os.MkdirAll(filepath.Dir(h.Root+name), 0o700)
		if target, isLink := strings.CutPrefix(text, "->"); isLink && err == nil {
			err = os.Symlink(h.Root+target, h.Root+name)
		} else if err == nil {
			err = os.WriteFile(h.Root+name, []byte(text), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return h
}

func TestVolumeOnPartition(t *testing.T) {
	dir := t.TempDir()
	number, err := readDeviceNumber(dir)
	if err != nil {
		t.Fatal(err)
	}
	h := makeHost(t, map[string]string{
		"/sys/dev/block/" + number: "->/sys/dm-0", "/sys/dm-0/stat": " 1 0 8 3  2 0 16 4  1 5 7\n",
		"/sys/dm-0/slaves/sda2": "->/sys/sda/sda2", "/sys/sda/sda2/partition": "2\n", "/sys/sda/sda2/dev": "999:2\n",
		"/sys/dev/block/999:0": "->/sys/sda", "/sys/sda/dev": "999:0\n", "/sys/sda/stat": "100 0 2 0 0 0 0 0 0 0 0\n",
	})
	if d, err := h.FindDisk(dir + "/missing"); err == nil {
		t.Errorf("a missing directory is on %+v", d)
	}
	d, err := h.FindDisk(dir)
	if err != nil || d.Name != "dm-0" || d.Dir != dir {
		t.Fatalf("got %+v, %v; want dm-0", d, err)
	}
	m := h.OpenMeter(d)
	defer m.Close()
	r := m.Read()
	if r.Work != (hosthealth.Work{Requests: 3, Bytes: 12288}) || r.Busy != 5*time.Millisecond ||
		r.Waited != 7*time.Millisecond || !r.InFlight {
		t.Errorf("counters %+v", r)
	}
	if got, want := m.ReadShared(), []hosthealth.Work{{}, {Requests: 100, Bytes: 1024}}; !slices.Equal(got, want) {
		t.Errorf("shared counters %v, want %v", got, want)
	}
	if got := d.SelectLimit(map[string]IOLimit{"999:0": {IOPS: 10}, "999:16": {IOPS: 1}}); got != (IOLimit{IOPS: 10}) {
		t.Errorf("limit %+v, want that of the disk below", got)
	}
}

func TestPartitionOfUncountedDisk(t *testing.T) {
	m := makeHost(t, map[string]string{
		"/sys/dev/block/8:2": "->/sys/sda/sda2", "/sys/sda/sda2/stat": "0\n", "/sys/sda/queue/iostats": "0\n",
	}).OpenMeter(DiskCounters{Number: "8:2"})
	defer m.Close()
	if m.HasCounters() {
		t.Error("counters that never move are used")
	}
}

func TestSharedCountersWithoutBlockDevice(t *testing.T) {
	const counters = " 0 0 0 0 0 0 0"
	m := makeHost(t, map[string]string{
		"/proc/diskstats":    "8 0 sda 100 0 2 0 0 0 0 0 0 0 0\n",
		"/proc/self/net/dev": "Inter-|\n face |\n  lo: 1" + counters + " 2" + counters + "\neth0:2097152" + counters + " 5" + counters + "\n",
	}).OpenMeter(DiskCounters{Number: "0:99"})
	want := []hosthealth.Work{{Requests: 100, Bytes: 1024}, {Requests: 2, Bytes: 2097157}, {Bytes: 3}}
	if got := m.ReadShared(); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestProbesStandInForCounters(t *testing.T) {
	dir := t.TempDir()
	m := makeHost(t, nil).OpenMeter(DiskCounters{Number: "0:99", Dir: dir})
	m.StartProbe(hosthealth.SingleProbe)
	for m.Read().PendingProbe != 0 {
		time.Sleep(time.Millisecond)
	}
	if r := m.Read(); m.HasCounters() || r.Requests == 0 {
		t.Errorf("got %+v, want the probe's requests", r)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("the probe has left %v", left)
	}
}

func TestCgroups(t *testing.T) {
	for name, files := range map[string]map[string]string{
		"v2": {
			"/proc/7/cgroup":       "0::/slice/db\n",
			"/proc/self/mountinfo": "1 0 0:1 / /cg rw shared:4 - cgroup2 cgroup2 rw\n",
			"/cg/slice/db/io.max":  "8:0 rbps=max wbps=900 riops=500 wiops=max\n",
			"/cg/slice/io.max":     "8:0 rbps=max wbps=max riops=max wiops=10\n",
		},
		"v1 in a container, with the database stopped": {
			"/proc/self/cgroup": "3:blkio:/pod/db\n2:cpu,cpuacct:/pod/db\n0::/\n",
			"/proc/self/mountinfo": "1 0 0:1 / /unified rw - cgroup2 cgroup2 rw\n" +
				"2 0 0:2 /pod /cpu rw - cgroup cgroup rw,cpu,cpuacct\n3 0 0:3 /pod /io rw - cgroup cgroup rw,blkio\n",
			"/io/db/blkio.throttle.write_iops_device": "8:0 10\n", "/io/db/blkio.throttle.read_bps_device": "8:0 900\n",
		},
	} {
		c := makeHost(t, files).FindCgroups(7, Cgroups{})
		if got := c.ReadIOLimits()["8:0"]; got != (IOLimit{IOPS: 10, BytesPerSecond: 900}) {
			t.Errorf("%s: I/O limit %+v", name, got)
		}
	}
}

func TestTasksAreReadOnSuspicion(t *testing.T) {
	const ms = time.Millisecond
	var m TaskMeter
	// The newest child, which is no sentinel, runs for 0.3 s and waits for 2 s in each step.
	read := func(step int, sentinelWait time.Duration, isInDoubt bool) hosthealth.Scheduling {
		return m.Read(makeHost(t, map[string]string{
			"/proc/7/status":           "Cpus_allowed:\t16\nCpus_allowed_list:\t1-2,4\nMems_allowed:\t1\n",
			"/proc/7/task/7/schedstat": "5 5 1\n", "/proc/7/task/7/children": "8 9 10 11 12 14 15 13 ",
			"/proc/9/schedstat":  fmt.Sprintf("5 %d 1\n", sentinelWait),
			"/proc/13/schedstat": fmt.Sprintf("%d %d 1\n", step*3e8, step*2e9),
			"/proc/stat": fmt.Sprintf("cpu  0 0 0 9\ncpu0 0 0 0 9\ncpu1 0 0 0 %d\ncpu2 0 0 0 %[1]d\ncpu3 0 0 0 9\ncpu4 0 0 0 0 %d\n",
				step*400, step*100),
		}), 7, isInDoubt)
	}
	seen := hosthealth.Scheduling{Used: 300 * ms, LongestWait: 2000 * ms, Idle: 3000 * ms}
	for i, tt := range []struct {
		sentinelWait time.Duration
		isInDoubt    bool
		want         hosthealth.Scheduling
	}{
		{sentinelWait: 900 * ms}, {sentinelWait: 901 * ms}, {sentinelWait: 902 * ms}, {sentinelWait: 1000 * ms},
		{1100 * ms, false, seen}, {1100 * ms, true, seen}, {sentinelWait: 1100 * ms}, {sentinelWait: 1200 * ms},
	} {
		if got := read(i+1, tt.sentinelWait, tt.isInDoubt); got != tt.want || !m.SeesProcess() {
			t.Errorf("step %d: got %+v, want %+v", i+1, got, tt.want)
		}
	}
	if m.Read(makeHost(t, nil), 7, true); m.SeesProcess() {
		t.Error("a process that has exited is seen")
	}
}

func TestHostCounters(t *testing.T) {
	h := makeHost(t, map[string]string{
		"/proc/stat": "cpu  100 0 100 300 100 0 0 700 50 0\ncpu0 1 1 1 1 1 1 1 1 1 1\n",
		"/proc/self/net/snmp": "Tcp: RtoAlgorithm RtoMin RtoMax MaxConn ActiveOpens PassiveOpens AttemptFails EstabResets " +
			"CurrEstab InSegs OutSegs RetransSegs InErrs\nTcp: 1 200 120000 -1 5 6 7 8 9 10 11 42 13\n",
	})
	want := hosthealth.CPUTime{Used: 2 * time.Second, Stolen: 7 * time.Second, Idle: 4 * time.Second}
	if got, count := h.ReadCPUTime(), h.CountRetransmissions(); got != want || count != 42 {
		t.Errorf("got %+v and %d retransmissions, want %+v and 42", got, count, want)
	}
}

func TestReadConnections(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "commit"); err != nil {
		t.Fatal(err)
	}
	own, partner := netip.MustParseAddrPort(conn.LocalAddr().String()), netip.MustParseAddrPort(listener.Addr().String())
	link := LinkCounters{Partner: []netip.Addr{partner.Addr()}, PartnerPort: partner.Port(), OwnPort: 1}
	if got := readConnections(link); len(got) != 1 || got[[2]netip.AddrPort{own, partner}].bytes < 6 {
		t.Errorf("got %+v, want one connection that has sent 6 bytes", got)
	}
	if link.Partner = []netip.Addr{netip.MustParseAddr("127.0.0.2")}; len(readConnections(link)) > 0 {
		t.Error("a connection to another host was selected")
	}
}
