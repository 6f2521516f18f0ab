//go:build linux

package process

import (
	"os"
	"strconv"
	"strings"
	"time"
)

// Usage is what a process has consumed so far. Its growth shows that a server works although it does not answer.
type Usage struct {
	CPU           time.Duration
	Read, Written int64 // in bytes, including the page cache and sockets
}

// ReadUsage returns a process's usage. After an error, it has the CPU time if only the rest is hidden from this user.
func ReadUsage(pid int) (Usage, error) {
	const tick, userTime, systemTime = 10 * time.Millisecond, 11, 12
	number := func(text string) int64 {
		n, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64) // The kernel writes numbers.
		return n
	}
	fields, err := readStat(pid)
	if err != nil {
		return Usage{}, err
	}
	u := Usage{CPU: time.Duration(number(fields[userTime])+number(fields[systemTime])) * tick}
	counters, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/io")
	for line := range strings.Lines(string(counters)) {
		switch name, value, _ := strings.Cut(line, ":"); name {
		case "rchar":
			u.Read = number(value)
		case "wchar":
			u.Written = number(value)
		}
	}
	return u, err
}
