package health

import (
	"math"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// HostCounters is the machine that the agent runs on.
type HostCounters struct {
	Root string // the directory that has proc and sys; "": the root directory
}

// read returns a file of the kernel, or "" if it is missing or unreadable.
func (h HostCounters) read(name string) string {
	text, _ := os.ReadFile(h.Root + name)
	return string(text)
}

// parseNumber returns 0 for anything but a positive number, such as the kernel's "max" and "-1" for no limit.
func parseNumber(text string) uint64 {
	n, _ := strconv.ParseUint(strings.TrimSpace(text), 10, 64)
	return n
}

// numberAt returns a field as a number, or 0 if the kernel is too old to have it.
func numberAt(fields []string, i int) uint64 {
	if i >= len(fields) {
		return 0
	}
	return parseNumber(fields[i])
}

// openProcess returns a process, or the agent if pid is 0.
func (h HostCounters) openProcess(pid int) (procfs.Proc, error) {
	fs, err := procfs.NewFS(h.Root + "/proc")
	switch {
	case err != nil:
		return procfs.Proc{}, err
	case pid == 0:
		return fs.Self()
	default:
		return fs.Proc(pid)
	}
}

// readProcess calls a method of [procfs.Proc]. It returns the zero value, which is no evidence, after an error.
func readProcess[T any](h HostCounters, pid int, read func(procfs.Proc) (T, error)) (zero T) {
	p, err := h.openProcess(pid)
	if err != nil {
		return zero
	}
	value, err := read(p)
	if err != nil {
		return zero
	}
	return value
}

// readStat returns /proc/stat, or the zero value if it is unreadable.
func (h HostCounters) readStat() (stat procfs.Stat) {
	if fs, err := procfs.NewFS(h.Root + "/proc"); err == nil {
		stat, _ = fs.Stat()
	}
	return stat
}

// ReadCPUTime returns how the CPUs have spent their time since the boot.
func (h HostCounters) ReadCPUTime() hosthealth.CPUTime {
	c := h.readStat().CPUTotal
	return hosthealth.CPUTime{
		Used:   fromSeconds(c.User + c.Nice + c.System + c.IRQ + c.SoftIRQ),
		Stolen: fromSeconds(c.Steal),
		Idle:   fromSeconds(c.Idle + c.Iowait),
	}
}

// fromSeconds converts by way of an integer. The sum over many CPUs can overflow a duration, and only an integer wraps
// around so that the difference of two readings stays right.
func fromSeconds(seconds float64) time.Duration {
	return time.Duration(math.Round(seconds*1000)) * time.Millisecond
}

// CountRetransmissions returns how many TCP segments the host has sent again since the boot.
func (h HostCounters) CountRetransmissions() uint64 {
	if count := readProcess(h, 0, procfs.Proc.Snmp).RetransSegs; count != nil {
		return uint64(*count)
	}
	return 0
}
