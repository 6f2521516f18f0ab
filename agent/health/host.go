package health

import (
	"os"
	"strconv"
	"strings"
	"time"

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

// findFields returns the words that follow key on the first line that begins with it.
func findFields(text, key string) []string {
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, key+" "); ok {
			return strings.Fields(rest)
		}
	}
	return nil
}

// numberAt returns a field as a number, or 0 if the kernel is too old to have it.
func numberAt(fields []string, i int) uint64 {
	if i >= len(fields) {
		return 0
	}
	return parseNumber(fields[i])
}

// ReadCPUTime returns how the CPUs have spent their time since the boot.
func (h HostCounters) ReadCPUTime() hosthealth.CPUTime {
	return parseCPUTime(findFields(h.read("/proc/stat"), "cpu"))
}

func parseCPUTime(fields []string) hosthealth.CPUTime {
	const user, nice, system, idle, ioWait, irq, softIRQ, steal = 0, 1, 2, 3, 4, 5, 6, 7
	sum := func(columns ...int) (total time.Duration) {
		for _, i := range columns {
			total += time.Duration(numberAt(fields, i)) * 10 * time.Millisecond
		}
		return total
	}
	return hosthealth.CPUTime{Used: sum(user, nice, system, irq, softIRQ), Stolen: sum(steal), Idle: sum(idle, ioWait)}
}

// CountRetransmissions returns how many TCP segments the host has sent again since the boot.
func (h HostCounters) CountRetransmissions() uint64 {
	const retransSegs = 11
	_, values, _ := strings.Cut(h.read("/proc/self/net/snmp"), "RetransSegs") // The values are on the next line.
	return numberAt(findFields(values, "Tcp:"), retransSegs)
}
