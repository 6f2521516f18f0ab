package state

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// initialPIDNamespace is the kernel's own PID namespace, whose inode number is fixed.
	initialPIDNamespace = "pid:[4026531836]"
	// clockTick is the unit of times in /proc.
	clockTick = 10 * time.Millisecond
)

// identifyBoot identifies this boot. It adds to the kernel's boot ID whatever can end sooner than the kernel. On a
// machine that is nothing, so releases that know only the boot ID agree with the result.
func identifyBoot() (string, error) {
	kernel := clock.BootID()
	if kernel == "" {
		return "", errors.New("/proc/sys/kernel/random/boot_id cannot be read; give the agent access to it")
	}
	processes, errProcesses := identifyPIDNamespace()
	network, errNetwork := identifyNetworkNamespace()
	origin, errOrigin := identifyClockOrigin()
	if err := errors.Join(errProcesses, errNetwork, errOrigin); err != nil {
		return "", err
	}
	if processes+network+origin == "" {
		return kernel, nil
	}
	return hashHex(fmt.Appendf(nil, "%s/%s/%s/%s", kernel, processes, network, origin))[:32], nil
}

// identifyPIDNamespace returns when the namespace's first process started, because all others die with that process,
// and the kernel reuses the inode numbers of namespaces. It returns "" on a machine, where hidepid may hide PID 1.
func identifyPIDNamespace() (string, error) {
	own, err := os.Readlink("/proc/self/ns/pid")
	if own == initialPIDNamespace || errors.Is(err, fs.ErrNotExist) { // the latter: a kernel without PID namespaces
		return "", nil
	}
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return "", errors.New("/proc belongs to another PID namespace; mount the container's own")
	}
	started, err := readStartTime(1)
	if err != nil {
		return "", fmt.Errorf("read the start time of PID 1: %w; mount /proc without hidepid", err)
	}
	return started.String(), nil
}

// identifyNetworkNamespace identifies the namespace that holds the kernel fence. It returns "" for that of PID 1, which
// lasts as long as the processes.
func identifyNetworkNamespace() (string, error) {
	// Each namespace has its own file dev. Unlike /proc/1/ns/net, it gives the same result with any privileges.
	own, errOwn := os.Stat("/proc/self/net/dev")
	first, errFirst := os.Stat("/proc/1/net/dev")
	if errOwn == nil && errFirst == nil && os.SameFile(own, first) {
		return "", nil
	}
	socket, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return "", fmt.Errorf("identify the network namespace: %w; allow the agent to open Unix sockets", err)
	}
	defer unix.Close(socket) //nolint:errcheck // Nothing was sent.
	cookie, err := unix.GetsockoptUint64(socket, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	if errors.Is(err, unix.ENOPROTOOPT) && errFirst != nil {
		// Before Linux 5.14, hidepid leaves only the inode number, which a later namespace may reuse.
		return os.Readlink("/proc/self/ns/net")
	}
	if err != nil { // The inode number will not do: a namespace that replaces this one is likely to get the same.
		return "", fmt.Errorf("identify the network namespace: %w; use Linux 5.14 or later, or run the agent in the "+
			"network namespace of PID 1", err)
	}
	return strconv.FormatUint(cookie, 10), nil
}

// identifyClockOrigin returns the offset of the boot-time clock in a time namespace, or "" if it has none.
func identifyClockOrigin() (string, error) {
	raw, err := os.ReadFile("/proc/self/timens_offsets")
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	_, rest, _ := strings.Cut(string(raw), "boottime")
	line, _, _ := strings.Cut(rest, "\n")
	if offset := strings.Join(strings.Fields(line), " "); offset != "0 0" {
		return offset, err
	}
	return "", nil
}

// bootIsOlderThan reports whether a process of this PID and network namespace has been running for longer than age.
func bootIsOlderThan(age time.Duration) bool {
	if age < 0 {
		return false // the wall clock has gone back, so the age proves nothing
	}
	own, _ := os.Readlink("/proc/self/ns/net")
	since := clock.Boot[time.Duration]() - age
	processes, _ := procfs.AllProcs()
	for _, p := range processes {
		network, _ := os.Readlink("/proc/" + strconv.Itoa(p.PID) + "/ns/net")
		if network != own {
			continue
		}
		if started, err := readStartTime(p.PID); err == nil && started+clockTick < since {
			return true
		}
	}
	return false
}

// readStartTime returns when a process started, on the boot-time clock. An exec, as by systemctl daemon-reexec, does
// not change that.
func readStartTime(pid int) (time.Duration, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	stat, err := p.Stat()
	return time.Duration(stat.Starttime) * clockTick, err
}
